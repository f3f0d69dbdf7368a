# Read the variables that CoreOS and Flatcar configs write to this file.
if [ -r /etc/profile.env ]; then
    . /etc/profile.env
fi

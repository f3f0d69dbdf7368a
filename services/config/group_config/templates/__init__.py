"""Files that are rendered from etcd keys, in the formats of confd.

The parts, from top to bottom:

    render             checks and installs a rendered file, and reloads its reader
    resources          reads the files in /etc/confd that a config contains
    evaluate           executes a template
    syntax, tokens     parse the language of Go's text/template
    functions, values  the functions of Go and confd; printing values as Go does
"""

"""The backend of the dialog that changes the reboot strategy and the reboot window."""

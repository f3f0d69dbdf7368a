"""The programs that Cockpit's Accounts page runs, and that the image lacks.

The parts, from top to bottom:

    logins     `last` and `lastlog`, without which the page says that nobody has ever logged in
    passwords  `pwscore`, without which the page calls every password weak
"""

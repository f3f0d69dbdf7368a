"""The look that all web pages share.

The parts, from top to bottom:

    style_sheet  the base style sheet of all web pages, in a brand's colour
    colours      colour conversion, and contrast as WCAG 2 defines it
"""

"""Read and write text.

The parts, from top to bottom:

    toml       a validating reader for hand-edited TOML files
    yamltext   parses YAML into nodes that know their line
    textfile   reads hand-edited UTF-8 text files
    controls   makes foreign text printable, so that it cannot forge a line or steer a terminal
    gotext     Go-compatible parsing and formatting of numbers and quoted strings
    plural     counts in messages
    redaction  keeps the secrets of URLs out of messages, logs and files that others can read
    sizes      parses and prints numbers of bytes
    times      prints times in the format of RFC 3339
"""

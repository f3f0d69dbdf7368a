"""Record the transcripts and pictures of the README and the manual, for `./strake docs record`.

A session takes real machines or a real server through several scenes. In each scene, it runs the
commands of the code blocks that are marked `console recorded SCENE`, and replaces their output.

The parts, from top to bottom:

    sessions                                       the table of sessions
    machine, cluster, rollout, product, downloads  one session each
    transcripts                                    finds and rewrites the blocks
    pictures                                       saves screenshots
"""

"""Build the manual in `docs/` into a static site with a brand's name and colours.

The pages are plain Markdown without directives, so that they also read well in the repository.

The parts, from top to bottom:

    step       the hermetic build step, which runs Sphinx and archives the site
    project    lays the pages out as a Sphinx project
    extension  the Sphinx extension for the brand's name and the search index
    pages      reads the pages: code blocks, links, anchors and navigation

`static/search.js` ranks sections with BM25. Sphinx's own search requires every word of a query to
occur, so it finds nothing for most questions. `cli.reference` generates the reference pages.
"""

# The site's settings. stage.py adds the navigation.
site_name: Coterie
site_description: Leader election, distributed locks, maps and task queues for applications on Kubernetes
# A page keeps the path of its file, so relative links mean the same as in the repository.
use_directory_urls: false
extra_css: [theme/extra.css]

theme:
  # The theme's fonts come from another host.
  font: false
  favicon: theme/icon.svg
  icon:
    logo: lucide/users
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - navigation.path
    - toc.follow
    # A page's headings go into the menu, because code needs the width of a second sidebar.
    - toc.integrate
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: {icon: lucide/sun, name: Switch to dark mode}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: {icon: lucide/moon, name: Switch to light mode}

# Only tabs, and what a git host renders too.
markdown_extensions:
  - tables
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight:
      pygments_lang_class: true
  - pymdownx.saneheaders
  - pymdownx.superfences:
      preserve_tabs: true
  - pymdownx.tabbed:
      alternate_style: true

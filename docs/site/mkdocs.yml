# SPDX-License-Identifier: Apache-2.0
# The settings of the site. tools/manual.py adds the navigation, which it reads from docs/README.md.
site_name: Pyralog
site_description: The manual of Pyralog, a Kafka-compatible log
use_directory_urls: false # The pages can then be read from a directory, too. Only the search needs a web server.

theme:
  name: material
  custom_dir: theme
  font: false # Web fonts would come from Google.
  icon:
    logo: material/book-open-variant
  features: [navigation.tabs, navigation.top, search.highlight]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: blue grey
      accent: deep orange
      toggle: {icon: material/weather-night, name: Switch to the dark theme}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: blue grey
      accent: deep orange
      toggle: {icon: material/weather-sunny, name: Switch to the light theme}
extra_css: [site/style.css]

plugins:
  - search:
      # Names such as limits.memory and pyr_log_open stay whole. theme/main.html splits queries in the same way.
      separator: '[\s\-,:;=()\[\]"/*]+'

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# SPDX-License-Identifier: Apache-2.0
# Section 3 is generated from the public headers, and section 1 from the help of the programs.
man_sources = {'man3': [files('../../include/pyralog.h'), public_headers]}
if meson.is_cross_build()
  warning('the man pages of the programs will not be installed: generating them runs the programs')
else
  man_sources += {'man1': [program_pyralog, program_load, program_sim]}
endif
man_pages = []
foreach section, sources : man_sources
  man_pages += custom_target(section, input: sources, output: section,
    command: [python, files('generate.py'), meson.project_version(), '@OUTPUT@', '@INPUT@'],
    install: true, install_dir: get_option('mandir'), install_tag: 'man')
endforeach
install_man('pyralog-protocol.7')

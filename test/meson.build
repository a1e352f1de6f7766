# SPDX-License-Identifier: Apache-2.0
# The top-level meson.build has already added lib/, history/ and sim/, which must precede src/cli.
subdir('fault')
subdir('unit')
subdir('compat')
subdir('fuzz')
subdir('harness')
subdir('cli')
subdir('cluster')
subdir('chaos')
subdir('install')

# SPDX-License-Identifier: Apache-2.0
# lib/ and sim/ were visited before the programs (see the root's meson.build).
subdir('unit')
subdir('fault')
subdir('compat')
subdir('fuzz')
subdir('harness')
subdir('cli')
subdir('cluster')
subdir('chaos')
subdir('install')

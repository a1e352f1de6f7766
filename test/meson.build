# SPDX-License-Identifier: Apache-2.0
# lib/ and sim/ were visited before the programs (see the root's meson.build).
subdir('fault')
subdir('unit')
subdir('compat')
subdir('fuzz')
subdir('harness')
subdir('cli')
subdir('cluster')
subdir('chaos')
subdir('install')

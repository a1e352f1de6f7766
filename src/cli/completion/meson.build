# SPDX-License-Identifier: Apache-2.0
# Each program prints its own completion scripts, so a cross build needs an exe_wrapper to get them.
completions = []
if not meson.can_run_host_binaries()
  warning('shell completions will not be installed: the cross file has no exe_wrapper')
  subdir_done()
endif
foreach shell : [['bash', '', 'bash-completion/completions'], ['zsh', '_', 'zsh/site-functions']]
  foreach name, command : {
    'pyralog': [program_pyralog, 'completion', '--shell=' + shell[0]],
    'pyralog-load': [program_load, '--completion=' + shell[0]],
    'pyralog-sim': [program_sim, '--completion=' + shell[0]]}
    completions += custom_target(shell[0] + '-completion-' + name, output: shell[1] + name, command: command,
      capture: true, install: true, install_dir: get_option('datadir') / shell[2])
  endforeach
endforeach

# SPDX-License-Identifier: Apache-2.0
# shellcheck shell=bash
# Stand-ins for the commands with which the recipes reach other machines. See Machines in test_recipes.py.

# A machine is a directory, so absolute paths become relative to it.
ssh() (
    machine=$1
    shift
    command=$*
    cd "$machine" && eval "${command// \// ./}"
)

scp() { cp "$1" "${2%:}"; }

sudo() { "$@"; }

# Of all packages, only the program is installed.
apt-get() { ln -sf "$NEW_PROGRAM" bin/pyralog; }

# The test owns the nodes' processes, and therefore carries out this command.
systemctl() (
    exec 3<>"/dev/tcp/127.0.0.1/$MACHINES_PORT"
    echo "$machine $*" >&3
    read -r reply <&3 && [[ $reply == ok ]]
)

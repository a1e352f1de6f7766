// SPDX-License-Identifier: Apache-2.0
module quickstart

go 1.27

require github.com/twmb/franz-go v1.22.6

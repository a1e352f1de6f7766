// SPDX-License-Identifier: Apache-2.0
module example

go 1.27

require (
	github.com/testcontainers/testcontainers-go v0.45.0
	github.com/twmb/franz-go v1.22.6
)

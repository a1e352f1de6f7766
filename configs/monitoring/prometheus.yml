# SPDX-License-Identifier: Apache-2.0
# Scrapes the nodes of configs/node1.json to node3.json. Use one job per cluster: the rules group by job.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - recording-rules.yml
  - alert-rules.yml

scrape_configs:
  - job_name: pyralog
    static_configs:
      - targets: ["127.0.0.1:9194", "127.0.0.1:9204", "127.0.0.1:9214"]

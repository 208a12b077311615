id: /web
cpus: 0.5
mem: 512m
env: &env {A: 0x1F, B: no, C: ~, D: 1e3, E: !!str 010}
healthChecks:
  - {protocol: HTTP, intervalSeconds: 1m30s}
labels: *env
---
name: report
task:
  disk: 1.5g
  cmd: >-
    echo "\u00e9"

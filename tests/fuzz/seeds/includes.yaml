name: shop
include: [base.yaml]
services:
  a:
    extends: {file: base.yaml, service: base}
    env_file: [{path: a.env, required: false}]
    ports: !override [82]
    profiles: []
---
services:
  a:
    environment: !reset {}

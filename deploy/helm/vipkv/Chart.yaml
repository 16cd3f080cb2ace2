apiVersion: v2
name: vipkv
description: A distributed, replicated, encrypted store for the tenants of a messaging cloud
type: application
version: 0.1.0
kubeVersion: ">=1.28.0-0"
home: https://github.com/vipkv/vipkv

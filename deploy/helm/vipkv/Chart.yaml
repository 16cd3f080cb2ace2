apiVersion: v2
name: vipkv
description: A distributed, replicated, encrypted store for the tenants of a messaging cloud
type: application
# make version copies these two from cmd/vipkv/VERSION.
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.28.0-0"
home: https://github.com/vipkv/vipkv

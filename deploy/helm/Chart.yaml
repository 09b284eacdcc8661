apiVersion: v2
name: mosaik
description: The servers of a mosaik cluster, and optional HTTP gateways
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.23.0-0"

apiVersion: v2
name: sisyphus
description: A distributed, strongly consistent key-value store that speaks etcd's protocol
type: application
version: 0.5.0
# The tag of the image.
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"

apiVersion: v2
name: heronry
description: A clustered MQTT and XMPP broker for things
type: application
version: 1.0.0
appVersion: 1.0.0
kubeVersion: ">=1.27.0-0"
keywords: [mqtt, xmpp, iot, broker, pubsub]
annotations:
  artifacthub.io/license: Apache-2.0

apiVersion: v2
name: quorate
description: The node of one Quorate trustee
type: application
version: 0.1.1
appVersion: 0.1.0
kubeVersion: ">=1.23.0-0"

apiVersion: v2
name: quorate
description: The nodes of one Quorate trustee, one for each account, and its gateway
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.23.0-0"

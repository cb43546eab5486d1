apiVersion: v2
name: quorate
description: The nodes of one Quorate trustee, one for each account
type: application
version: 0.2.0
appVersion: 0.1.0
kubeVersion: ">=1.23.0-0"

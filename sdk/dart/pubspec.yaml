name: quorate
description: A client of Quorate's HTTP API, and an offline verifier of its decisions.
version: 0.4.0
publish_to: none
environment:
  sdk: ^3.12.0

"""The messages and stubs that are generated from Quorate's proto files."""

"""Tests clusters on hosts whose network drops, delays and limits packets."""

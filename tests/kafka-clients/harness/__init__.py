"""Starts brokers and clients for the tests."""

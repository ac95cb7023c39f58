"""Tests of the packages, the Helm chart and the compose files."""

"""Coterie as the distributed configuration store (DCS) of Patroni."""

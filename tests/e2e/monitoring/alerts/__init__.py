"""The parts of test_alerts.py: its times, stores, applications, pods and monitoring."""

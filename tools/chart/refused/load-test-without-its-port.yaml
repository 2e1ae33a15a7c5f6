# the load test connects to the port mqtt, which is off
loadTest: {scenario: meters}

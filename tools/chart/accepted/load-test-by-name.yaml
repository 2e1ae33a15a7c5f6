gateways: {ports: {mqtt: 1883}}
loadTest: {scenario: meters}

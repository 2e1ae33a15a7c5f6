gateways:
  ports: {mqttTls: 8883, http: 80, coap: 5683}
  pods: {count: 2}

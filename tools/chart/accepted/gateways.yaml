gateways:
  ports: {mqtt: 1883, mqttTls: 8883, mqttWebsocketTls: 443, httpTls: 443, coapTls: 5684, omi: 8081, onem2mTls: 8445, amqp: 5672}

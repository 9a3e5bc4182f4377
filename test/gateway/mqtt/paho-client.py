# Publishes to itself at each QoS with Eclipse Paho, and prints what arrives. Argument: the port.
import queue
import sys

import paho.mqtt.client as mqtt

for transport, protocol in [("tcp", mqtt.MQTTv311), ("tcp", mqtt.MQTTv5), ("websockets", mqtt.MQTTv5)]:
    events = queue.Queue()
    api = [mqtt.CallbackAPIVersion.VERSION2] if hasattr(mqtt, "CallbackAPIVersion") else []
    client = mqtt.Client(*api, transport=transport, protocol=protocol)
    client.on_connect = lambda client, *_: client.subscribe("paho/+", 2)
    client.on_subscribe = lambda *_: events.put(None)
    client.on_message = lambda _client, _data, message: events.put(message)
    client.connect("127.0.0.1", int(sys.argv[1]))
    client.loop_start()
    events.get(timeout=60)
    for qos in range(3):
        client.publish(f"paho/{qos}", "hello", qos)
        message = events.get(timeout=60)
        print(transport, int(protocol), f"q{message.qos}", message.payload.decode())
    client.disconnect()
    client.loop_stop()

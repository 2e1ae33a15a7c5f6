"""mock_cluster.py HOST PEM: librdkafka's mock cluster, with two brokers and four partitions of the topic `readings`.

It prints its address, and then answers each line of its input with a line of JSON:

    leader PARTITION BROKER   moves a partition
    fail CODE...              gives the next requests to produce these error codes
    refuse CODE WORD          after `secure`, gives this code to each request to produce that has the word
    read                      the partition, key, value and headers of all messages
    partition KEY...          where librdkafka's copy of the Java client's partitioner puts these keys
    secure                    until `read` the brokers want TLS and SASL PLAIN; the answer is the address of one

The mock has neither TLS nor SASL, so a front does both and passes other requests on. It also throttles each producer.
"""

import ctypes
import json
import socket
import ssl
import struct
import sys
import threading
from pathlib import Path

import confluent_kafka
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

TOPIC, PARTITIONS = b"readings", 4
PRODUCE, METADATA, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 0, 3, 17, 18, 36
SASL_AUTHENTICATION_FAILED = 58
THROTTLE_MS = 20

rd = ctypes.CDLL(str(next(Path(confluent_kafka.__file__).parents[1].glob("confluent_kafka.libs/librdkafka*"))))
rd.rd_kafka_conf_new.restype = rd.rd_kafka_new.restype = rd.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
rd.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
conf = ctypes.c_void_p(rd.rd_kafka_conf_new())
rd.rd_kafka_conf_set(conf, b"log_level", b"3", None, ctypes.c_size_t(0))
handle = ctypes.c_void_p(rd.rd_kafka_new(0, conf, None, ctypes.c_size_t(0)))
cluster = ctypes.c_void_p(rd.rd_kafka_mock_cluster_new(handle, 2))
brokers = rd.rd_kafka_mock_cluster_bootstraps(cluster).decode()
refusals: dict[bytes, str] = {}


def leader(partition: str, broker: str) -> None:
    rd.rd_kafka_mock_partition_set_leader(cluster, TOPIC, int(partition), int(broker))


def fail(*codes: str) -> None:
    errors = (ctypes.c_int * len(codes))(*map(int, codes))
    rd.rd_kafka_mock_push_request_errors_array(cluster, PRODUCE, ctypes.c_size_t(len(codes)), errors)


def refuse(code: str, word: str) -> None:
    refusals.clear()
    refusals[word.encode()] = code


def read() -> list:
    for number, broker in enumerate(brokers.split(","), 1):
        host, port = broker.split(":")
        rd.rd_kafka_mock_broker_set_host_port(cluster, number, host.encode(), int(port))
    options = {"group.id": "test", "enable.partition.eof": True, "enable.auto.commit": False, "fetch.wait.max.ms": 10}
    consumer = Consumer({"bootstrap.servers": brokers} | options)
    consumer.assign([TopicPartition(TOPIC.decode(), index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
    messages, ended = [], set()
    while len(ended) < PARTITIONS:
        message = consumer.poll()
        if message.error():
            ended.add(message.partition())
        else:
            headers = {name: value.decode() for name, value in message.headers()}
            messages.append([message.partition(), message.key().decode(), message.value().decode(), headers])
    consumer.close()
    return messages


def partition(*keys: str) -> list[int]:
    choose = rd.rd_kafka_msg_partitioner_murmur2
    return [choose(None, key.encode(), ctypes.c_size_t(len(key.encode())), PARTITIONS, None, None) for key in keys]


def secure() -> str:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(sys.argv[2])
    for number, broker in enumerate(brokers.split(","), 1):
        listener = tls.wrap_socket(socket.create_server((sys.argv[1], 0)), server_side=True)
        host, port = listener.getsockname()
        rd.rd_kafka_mock_broker_set_host_port(cluster, number, host.encode(), port)
        threading.Thread(target=accept, args=(listener, broker), daemon=True).start()
    return f"{host}:{port}"


def accept(listener: socket.socket, broker: str) -> None:
    while True:
        threading.Thread(target=front, args=(listener.accept()[0], broker), daemon=True).start()


def front(client: socket.socket, broker: str) -> None:
    requests, is_known = client.makefile("rb"), False
    mock = socket.create_connection(tuple(broker.split(":")))
    answers = mock.makefile("rb")
    while request := frame(requests):
        (key,), answer = struct.unpack_from(">h", request), request[4:8]
        if key == API_VERSIONS:
            versions = {PRODUCE: 7, METADATA: 2, SASL_HANDSHAKE: 1, API_VERSIONS: 3, SASL_AUTHENTICATE: 0}
            answer += struct.pack(">hb", 0, len(versions) + 1)
            answer += b"".join(struct.pack(">hhhb", api, 0, version, 0) for api, version in versions.items()) + bytes(5)
        elif key == SASL_HANDSHAKE:
            answer += struct.pack(">hih", 0, 1, 5) + b"PLAIN"
        elif key == SASL_AUTHENTICATE:
            is_known = request.endswith(b"\0iot\0wherefore")
            answer += struct.pack(">hhi", 0 if is_known else SASL_AUTHENTICATION_FAILED, -1, 0)
        elif is_known:
            if key == PRODUCE:
                fail(*(code for word, code in refusals.items() if word in request))
            mock.sendall(struct.pack(">i", len(request)) + request)
            answer = frame(answers)
            if key == PRODUCE:
                answer = answer[:-4] + struct.pack(">i", THROTTLE_MS)
        client.sendall(struct.pack(">i", len(answer)) + answer)


def frame(stream) -> bytes:
    return stream.read(int.from_bytes(stream.read(4)))


if __name__ == "__main__":
    rd.rd_kafka_mock_topic_create(cluster, TOPIC, PARTITIONS, 2)
    print(brokers, flush=True)
    commands = {command.__name__: command for command in (leader, fail, refuse, read, partition, secure)}
    for line in sys.stdin:
        name, *arguments = line.split()
        print(json.dumps(commands[name](*arguments)), flush=True)

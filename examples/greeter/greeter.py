#!/usr/bin/python3
"""A gRPC service in Python that the gateway can find and call. Needs Debian's python3-grpcio, python3-protobuf
and protobuf-compiler."""
import argparse
import base64
import concurrent.futures
import contextlib
import http.client
import importlib
import json
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading

import grpc


def load_proto(path):
    """Returns the module that protoc makes of a .proto file."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["protoc", "-I", path.parent, f"--python_out={folder}", path.name], check=True)
        sys.path.insert(0, folder)
        return importlib.import_module(f"{path.stem}_pb2")


HERE = pathlib.Path(__file__).resolve().parent
messages = load_proto(HERE / "greeter.proto")
reflection = load_proto(HERE.parents[1] / "proto/grpc/reflection/v1alpha/reflection.proto")


def greeter_service(address):
    def greet(request, context):
        if not request.name:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the name is empty")
        return messages.Greeting(text=f"Hello, {request.name}!", instance=address)

    def spell(request, _):
        return (messages.Greeting(text=letter) for letter in request.name)

    codecs = messages.GreetRequest.FromString, messages.Greeting.SerializeToString
    return grpc.method_handlers_generic_handler("example.Greeter", {
        "Greet": grpc.unary_unary_rpc_method_handler(greet, *codecs),
        "Spell": grpc.unary_stream_rpc_method_handler(spell, *codecs)})


def reflection_service(name, files):
    """Describes one service by its encoded files. The package grpcio-reflection does the same, but Debian lacks it."""
    def describe(requests, _):
        for request in requests:
            if request.HasField("list_services"):
                yield reflection.ServerReflectionResponse(list_services_response={"service": [{"name": name}]})
            else:
                yield reflection.ServerReflectionResponse(file_descriptor_response={"file_descriptor_proto": files})

    return grpc.method_handlers_generic_handler("grpc.reflection.v1alpha.ServerReflection", {
        "ServerReflectionInfo": grpc.stream_stream_rpc_method_handler(
            describe, reflection.ServerReflectionRequest.FromString, reflection.ServerReflectionResponse.SerializeToString)})


def call_etcd(endpoint, path, **request):
    """Calls etcd's JSON API. Returns {} if that fails."""
    try:
        with contextlib.closing(http.client.HTTPConnection(endpoint, timeout=2)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(request))
            return json.load(connection.getresponse())
    except (OSError, ValueError, http.client.HTTPException) as error:
        print(f"etcd: {error}", file=sys.stderr)
        return {}


def stay_registered(etcd, address, stopping):
    """Puts the key under a new lease every 3 seconds, which also repairs a lost lease or key."""
    key, value = (base64.b64encode(text.encode()).decode() for text in (f"/services/greeter/{address}", address))
    while not stopping.is_set():
        if lease := call_etcd(etcd, "lease/grant", TTL=10).get("ID"):
            call_etcd(etcd, "kv/put", key=key, value=value, lease=lease)
        stopping.wait(3)
    call_etcd(etcd, "kv/deleterange", key=key)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--listen", default="127.0.0.1:50051", metavar="HOST:PORT")
    parser.add_argument("--etcd", metavar="HOST:PORT", help="where to register")
    options = parser.parse_args()
    stopping = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stopping.set())
    server = grpc.server(concurrent.futures.ThreadPoolExecutor(4), [
        greeter_service(options.listen), reflection_service("example.Greeter", [messages.DESCRIPTOR.serialized_pb])])
    server.add_insecure_port(options.listen)
    server.start()
    if options.etcd:
        stay_registered(options.etcd, options.listen, stopping)
    stopping.wait()
    server.stop(grace=5).wait()


if __name__ == "__main__":
    main()

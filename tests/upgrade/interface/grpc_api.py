"""gRPC methods, message fields and enum values, as server reflection gives them."""
import subprocess

import grpc
from google.protobuf import descriptor_pb2, message_factory

from cluster import ROOT

PACKAGE = "grpc.reflection.v1alpha"
Field = descriptor_pb2.FieldDescriptorProto


def gather(port):
    compiled = subprocess.check_output(["protoc", f"-I{ROOT}/proto", "--descriptor_set_out=/dev/stdout",
                                        "grpc/reflection/v1alpha/reflection.proto"])
    messages = message_factory.GetMessages(descriptor_pb2.FileDescriptorSet.FromString(compiled).file)
    request, response = (messages[f"{PACKAGE}.ServerReflection{name}"] for name in ("Request", "Response"))
    with grpc.insecure_channel(f"127.0.0.1:{port}", [("grpc.enable_http_proxy", 0)]) as channel:
        call = channel.stream_stream(f"/{PACKAGE}.ServerReflection/ServerReflectionInfo", request.SerializeToString,
                                     response.FromString)

        def ask(**question):
            return list(call(iter([request(**question)]), timeout=20))[0]
        for service in ask(list_services="*").list_services_response.service:
            yield f"node grpc service {service.name}"
            for encoded in ask(file_containing_symbol=service.name).file_descriptor_response.file_descriptor_proto:
                yield from of_file(descriptor_pb2.FileDescriptorProto.FromString(encoded))


def of_file(file):
    for service in file.service:
        for method in service.method:
            yield (f"node grpc method {file.package}.{service.name}/{method.name} "
                   f"({'stream ' * method.client_streaming}{method.input_type}) "
                   f"({'stream ' * method.server_streaming}{method.output_type})")
    if file.package.startswith("fluxkv"):  # other messages come from the system's packages
        yield from of_types(file.package, file.message_type, file.enum_type)


def of_types(scope, messages, enums):
    for enum in enums:
        yield from (f"node grpc enum {scope}.{enum.name}.{value.name} = {value.number}" for value in enum.value)
    for message in messages:
        for field in message.field:
            kind = field.type_name or Field.Type.Name(field.type).removeprefix("TYPE_").lower()
            repeated = "repeated " * (field.label == Field.LABEL_REPEATED)
            yield f"node grpc field {scope}.{message.name}.{field.name} = {field.number} {repeated}{kind}"
        yield from of_types(f"{scope}.{message.name}", message.nested_type, message.enum_type)

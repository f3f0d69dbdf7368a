"""gRPC server reflection, which lets generic clients discover the services and message types."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from google.protobuf.descriptor import FileDescriptor
from google.protobuf.descriptor_pool import Default

from services.etcd.api import reflection_pb2
from services.etcd.rpc.calls import StreamCaller
from services.lib.transport.errors import Status

_Request = reflection_pb2.ServerReflectionRequest
_Response = reflection_pb2.ServerReflectionResponse


class ReflectionService:
    """The ServerReflection service. `services` returns the full names of all served services."""

    def __init__(self, services: Callable[[], Iterable[str]]) -> None:
        self._services = services

    async def info(self, call: StreamCaller[_Request]) -> None:
        """Handle a ServerReflectionInfo stream, with one response per request."""
        async for request in call:
            response = self._response(request)
            response.valid_host = request.host
            response.original_request.CopyFrom(request)
            await call.send(response.SerializeToString())

    def _response(self, request: _Request) -> _Response:
        kind = request.WhichOneof("message_request")
        if kind == "list_services":
            names = [reflection_pb2.ServiceResponse(name=n) for n in sorted(self._services())]
            return _Response(
                list_services_response=reflection_pb2.ListServiceResponse(service=names)
            )
        try:
            if kind == "file_by_filename":
                return _files(Default().FindFileByName(request.file_by_filename))
            if kind == "file_containing_symbol":
                return _files(Default().FindFileContainingSymbol(request.file_containing_symbol))
            if kind == "all_extension_numbers_of_type":
                # There are no extensions in proto3, but the type must exist.
                name = request.all_extension_numbers_of_type
                Default().FindMessageTypeByName(name)
                numbers = reflection_pb2.ExtensionNumberResponse(base_type_name=name)
                return _Response(all_extension_numbers_response=numbers)
        except KeyError as error:
            return _error_response(Status.NOT_FOUND, str(error.args[0]))
        if kind == "file_containing_extension":
            return _error_response(Status.NOT_FOUND, "there are no extensions")
        return _error_response(Status.INVALID_ARGUMENT, "empty request")


def _files(file: FileDescriptor) -> _Response:
    """Return a response with a file descriptor and its transitive imports, without duplicates."""
    serialized_by_name: dict[str, bytes] = {}

    def add(descriptor: FileDescriptor) -> None:
        if descriptor.name not in serialized_by_name:
            serialized_by_name[descriptor.name] = descriptor.serialized_pb
            for dependency in descriptor.dependencies:
                add(dependency)

    add(file)
    files = reflection_pb2.FileDescriptorResponse(
        file_descriptor_proto=list(serialized_by_name.values())
    )
    return _Response(file_descriptor_response=files)


def _error_response(status: Status, text: str) -> _Response:
    error = reflection_pb2.ErrorResponse(error_code=status, error_message=text)
    return _Response(error_response=error)

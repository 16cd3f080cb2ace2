"""Turns gRPC statuses into errors."""

from typing import TypeVar

import grpc
from google.protobuf.message import DecodeError

from vipkv import errors
from vipkv._call_info import with_call_id
from vipkv.v1 import errors_pb2, status_pb2

E = TypeVar("E", bound=errors.VipkvError)

_CODES: dict[int, str] = {code.value[0]: code.name for code in grpc.StatusCode}
_BY_CODE = {
    kind.code: kind
    for kind in (
        errors.UnauthenticatedError,
        errors.PermissionDeniedError,
        errors.NotFoundError,
        errors.UnavailableError,
        errors.DeadlineExceededError,
    )
}


def with_fields(err: E, **fields: object) -> E:
    vars(err).update(fields)
    return err


def invalid(field: str, reason: str) -> errors.InvalidArgumentError:
    return with_fields(errors.InvalidArgumentError(f"{field}: {reason}"), field=field, reason=reason)


def from_detail(detail: errors_pb2.ErrorDetail, message: str = "") -> errors.VipkvError | None:
    """Return the error whose class is named like the detail, or None if this client does not know its kind."""
    name = detail.WhichOneof("kind")
    if name is None:
        return None
    value = getattr(detail, name)
    kind: type[errors.VipkvError] = getattr(errors, f"{value.DESCRIPTOR.name}Error")
    fields = {field.name: getattr(value, field.name) for field in value.DESCRIPTOR.fields}
    scalars = {key: v for key, v in fields.items() if isinstance(v, int | str | bytes)}
    if name == "not_leader":
        message = message or f"range {value.range_id}: no known leader"
    return with_fields(kind(message or fields.get("reason") or name), **scalars)


def from_code(number: int, message: str) -> errors.VipkvError:
    code = _CODES.get(number, "UNKNOWN")
    if code == "UNIMPLEMENTED":
        message += "; a node's release may be too old for this call: upgrade all nodes"
    return with_fields(_BY_CODE.get(code, errors.VipkvError)(message), code=code)


def from_status(encoded: bytes) -> errors.VipkvError:
    """Decode a google.rpc.Status."""
    try:
        status = status_pb2.Status.FromString(encoded)
        details = {packed.type_url.rpartition("/")[2]: packed.value for packed in status.details}
        typed = from_detail(errors_pb2.ErrorDetail.FromString(details.get("vipkv.v1.ErrorDetail", b"")), status.message)
        call_id = errors_pb2.CallId.FromString(details.get("vipkv.v1.CallId", b"")).id
    except DecodeError as cause:
        return with_fields(errors.VipkvError(f"the node's error cannot be decoded: {cause}"), code="INTERNAL")
    return with_call_id(typed or from_code(status.code, status.message), call_id or None)


def from_rpc(err: grpc.aio.AioRpcError) -> errors.VipkvError:
    for key, value in err.trailing_metadata() or ():
        if key == "grpc-status-details-bin":
            return from_status(value)
    # If a node refuses a stream just before a write, gRPC replaces the node's status with this one (grpc/grpc#36066).
    if err.code() is grpc.StatusCode.INTERNAL and err.details() == "Internal error from Core":
        return errors.UnavailableError("the call was interrupted")
    return from_code(err.code().value[0], err.details() or "")

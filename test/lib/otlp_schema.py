# SPDX-License-Identifier: Apache-2.0
"""Parses requests of OTLP/JSON with the official schema; see otlp_schema.sh."""
import base64
import json
import re
import sys

from google.protobuf import json_format
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
)

ID_DIGITS = {"traceId": 32, "spanId": 16, "parentSpanId": 16}


def to_protobuf(fields):
    """Checks the rules in which OTLP is stricter than protobuf's JSON, and
    converts the hexadecimal ids, which that would read as base64."""
    for key, value in fields.items():
        assert "_" not in key, key
        if key in ID_DIGITS:
            assert re.fullmatch("[0-9a-f]{%d}" % ID_DIGITS[key], value), value
            assert int(value, 16) != 0, key
            fields[key] = base64.b64encode(bytes.fromhex(value)).decode()
        elif key in ("kind", "code"):
            assert isinstance(value, int), key
        elif key.endswith("UnixNano") or key == "intValue":
            assert isinstance(value, str), key
    return fields


def count_spans(path):
    with open(path, encoding="utf-8") as file:
        fields = json.load(file, object_hook=to_protobuf)
    request = json_format.ParseDict(fields, ExportTraceServiceRequest())
    count = 0
    for resource in request.resource_spans:
        assert "service.name" in [a.key for a in resource.resource.attributes]
        for span in (s for scope in resource.scope_spans for s in scope.spans):
            assert span.trace_id and span.span_id and span.name and span.kind
            assert 0 < span.start_time_unix_nano <= span.end_time_unix_nano
            assert len({a.key for a in span.attributes}) == len(span.attributes)
            count += 1
    return count


print(sum(count_spans(path) for path in sys.argv[1:]))

"""Follows one trace from a publisher to a worker, in a W3C `traceparent` header.

pip install opentelemetry-sdk
python examples/traceparent.py
"""

from opentelemetry import propagate, trace
from opentelemetry.sdk.trace import TracerProvider

from mosaik_net.blocking import Network
from mosaik_net.testing import Server

tracer = TracerProvider().get_tracer("shop")


def checkout(network: Network) -> None:
    with tracer.start_as_current_span("checkout", kind=trace.SpanKind.PRODUCER) as span:
        headers: dict[str, str] = {}
        propagate.inject(headers)
        network.topic("orders", str).publish("tea", headers=headers)
        print(f"checkout in trace {span.get_span_context().trace_id:032x}")


def bill(network: Network) -> None:
    for job in network.topic("orders", str).worker("billing", until_empty=True):
        parent = propagate.extract(job.headers)
        with job, tracer.start_as_current_span("billing", parent, trace.SpanKind.CONSUMER) as span:
            print(f"billing in trace {span.get_span_context().trace_id:032x}")


# In production, these are two programs beside `mosaik server`.
with Server() as server:
    checkout(server.blocking_network())
    bill(server.blocking_network())

"""The Python half of `checkout.rs`: rates each payment, and adds up the checkout's decisions."""

import asyncio
import statistics
from collections import defaultdict
from dataclasses import dataclass

import mosaik_net as mosaik


@dataclass
class Payment:
    customer: str
    cents: mosaik.u64


@dataclass
class Accepted:
    cents: mosaik.u64


@dataclass
class Declined:
    risk: mosaik.f32


history: defaultdict[str, list[int]] = defaultdict(list)


async def risk(payment: Payment) -> mosaik.f32:
    """The further a payment exceeds the customer's median, the closer its risk is to 1."""
    amounts = history[payment.customer]
    amounts.append(payment.cents)
    return max(0, 1 - (statistics.median(amounts) + 1) / (payment.cents + 1))


async def main() -> None:
    async with mosaik.Network("fraud-check", preset="local") as net:
        net.serve("risk", risk)
        revenue = 0
        async for decision in net.consumer("decisions", Accepted | Declined, until_end=True):
            match decision:
                case Accepted(cents):
                    revenue += cents
                case Declined(score):
                    print(f"declined a payment with risk {score:.2f}")
        print(f"revenue: {revenue} cents")


if __name__ == "__main__":
    asyncio.run(main())

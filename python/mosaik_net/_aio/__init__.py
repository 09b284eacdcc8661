"""The handles for asyncio, from which `python/unasync.py` generates the blocking ones."""

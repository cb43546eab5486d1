"""Reads the metrics of a node, for the benchmarks."""

import contextlib
import http.client
from collections import defaultdict


def read(address: str, timeout: float) -> defaultdict[str, float]:
    """Returns each series except the buckets of histograms, by its name without "quorate_".

    A name without labels gives the sum over all labels. Raises OSError if the node does not answer.
    """
    try:
        with contextlib.closing(http.client.HTTPConnection(address, timeout=timeout)) as connection:
            connection.request("GET", "/metrics")
            response = connection.getresponse()
            text = response.read().decode()
    except http.client.HTTPException as error:
        raise OSError(f"The metrics at {address} cannot be read: {error!r}") from error
    if response.status != http.client.OK:
        raise OSError(f"The metrics at {address} cannot be read: HTTP status {response.status}")
    found: defaultdict[str, float] = defaultdict(float)
    for line in text.splitlines():
        if line.startswith("quorate_") and "_bucket{" not in line:
            series, _, value = line.removeprefix("quorate_").rpartition(" ")
            for name in {series, series.partition("{")[0]}:
                found[name] += float(value)
    return found

import contextlib
import ipaddress
import socket
import time

from vipkv._threads import in_thread
from vipkv._trust import Address
from vipkv.errors import UnavailableError


class Addresses:
    """The IP addresses of an endpoint. gRPC would always take the first that accepts, even if its node is frozen."""

    def __init__(self, endpoint: Address) -> None:
        self._endpoint = endpoint
        self._avoided: dict[str, float] = {}  # those of the last answer, with the time at which each has last been a bad choice, or 0

    async def look_up(self) -> list[str]:
        """Return the best first. If the name service fails, its previous answer counts."""
        name, host, port = self._endpoint
        with contextlib.suppress(ValueError):
            ipaddress.ip_address(host)
            return [host]
        try:
            found = await in_thread(lambda: socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))  # asyncio would need its executor
        except OSError as err:
            if err.errno == socket.EAI_NONAME or not self._avoided:
                raise UnavailableError(f"cannot connect to {name}: {err!r}") from err
        else:
            # IPv4 and IPv6 alternate, because one of them may not work at all.
            ranks = {str(at[0]): sum(other[0] == family for other in found[:i]) for i, (family, _, _, _, at) in enumerate(found)}
            self._avoided = {ip: self._avoided.get(ip, 0) for ip in sorted(ranks, key=ranks.__getitem__)}
        return sorted(self._avoided, key=self._avoided.__getitem__)

    def avoid(self, ip: str) -> None:
        """Make an address the last choice."""
        self._avoided[ip] = time.monotonic()

    def works(self, ip: str) -> None:
        """Undo `avoid`."""
        self._avoided[ip] = 0

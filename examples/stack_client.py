"""A pipelining client of the binary protocol (protocol/PROTOCOL.md), whose retries never apply a command twice.

Needs Python 3.8 and `pip install msgpack`. Start a cluster with `npx cordwood local up`, then run this file.
"""

import itertools, os, socket, ssl, struct, time
import msgpack

PREAMBLE = bytes.fromhex("f543574401010000")
COMMAND, OPEN_SESSION, QUERY, LOGIN, WELCOME, RESPONSE, ERROR = 0x10, 0x11, 0x20, 0x24, 0x80, 0x90, 0x9F
OK, SESSION_EXPIRED, SESSION_FULL, NO_LEADER, BUSY, UNKNOWN, SHUTTING_DOWN = 0, 64, 66, 128, 129, 130, 134
# Statuses which say that this attempt did not run (section 9).
REFUSALS = {SESSION_EXPIRED, NO_LEADER, BUSY, *range(131, 138)}
PUSH, POP, POP_MANY, RANGE, TOP = 2, 3, 6, 11, 17
# A burst stays far below `maxWindow`. Its size is bounded too, because no responses are read while it is sent.
BURST_REQUESTS, BURST_BYTES = 1000, 64 * 1024
WRITE_HEADER_BYTES = 32


def frame(kind, request_id, payload):
    return struct.pack("<IBBHI", len(payload) + 8, kind, 0, 0, request_id) + payload


class Cordwood:
    """Not thread-safe. `ca`, the path of the cluster's CA certificate, enables TLS. `token_file` enables login."""

    def __init__(self, addresses, ca=None, token_file=None, ttl_ms=60_000, timeout=2.0):
        self.addresses, self.ttl_ms, self.timeout = itertools.cycle(addresses), ttl_ms, timeout
        self.sock, self.session, self.next_seq, self.cluster = None, 0, 1, None
        self.tls = ssl.create_default_context(cafile=ca) if ca else None
        self.token_file = token_file

    def pipeline(self, commands, timeout=10.0):
        """Sends commands without waiting for each response, and returns a (status, body) for each.

        UNKNOWN means that the command may have run; any other status from 64 on, that it did not.
        Later commands can overtake one that a node refused at first.
        """
        deadline = time.monotonic() + timeout
        bodies = [msgpack.packb(command) for command in commands]
        results, todo = [None] * len(bodies), list(range(len(bodies)))
        while todo:
            if self.session == 0:
                options = msgpack.packb({"ttlMs": self.ttl_ms, "nonce": os.urandom(8).hex()})
                [(status, body)] = self.exchange(OPEN_SESSION, [bytes(20) + options], deadline)
                if status != OK:  # The remaining commands have not run.
                    for i in todo:
                        results[i] = (NO_LEADER if status == UNKNOWN else status, body)
                    break
                self.session, self.next_seq = body, 1
            for i, result in zip(todo, self.exchange(COMMAND, [bodies[i] for i in todo], deadline)):
                results[i] = result
            if any(results[i][0] == SESSION_EXPIRED for i in todo):
                self.session = 0
            # These commands have not run, and need new sequence numbers.
            todo = [i for i in todo if results[i][0] in (SESSION_EXPIRED, SESSION_FULL)]
        return results

    def command(self, *command, timeout=10.0):
        return self.pipeline([command], timeout)[0]

    def query(self, *query, timeout=10.0):
        return self.exchange(QUERY, [msgpack.packb(query)], time.monotonic() + timeout)[0]

    def exchange(self, kind, bodies, deadline):
        """Retries each request until it has a final response or the deadline passes. Its index is its request ID."""
        first_seq = self.next_seq
        if kind == COMMAND:
            self.next_seq += len(bodies)
        results = [(NO_LEADER, "no node responded")] * len(bodies)
        pending = dict(enumerate(bodies))
        in_doubt = set()  # Requests of which an attempt may have run.
        largest = max(map(len, bodies)) + WRITE_HEADER_BYTES
        while pending and time.monotonic() < deadline:
            sent, statuses = set(), set()
            try:
                if self.sock is None:
                    self.connect()
                if largest > self.max_bytes:
                    raise ValueError(f"a request exceeds the limit of {self.max_bytes} bytes")
                oldest, burst = next(iter(pending)), bytearray()
                for i, body in pending.items():
                    if sent and (i - oldest >= BURST_REQUESTS or len(burst) + len(body) > BURST_BYTES):
                        break
                    if kind == COMMAND:  # A retry keeps its sequence number, but its window is recalculated.
                        body = struct.pack("<IQQ", i - oldest, self.session, first_seq + i) + body
                    burst += frame(kind, i, body)
                    sent.add(i)
                self.sock.sendall(burst)
                while sent:
                    status, i, body = self.receive(RESPONSE)
                    sent.remove(i)
                    statuses.add(status)
                    results[i] = (status, body)
                    if status < SESSION_EXPIRED or status == SESSION_FULL:  # The permanent outcome.
                        in_doubt.discard(i)
                    elif status not in REFUSALS:
                        in_doubt.add(i)
                    if status not in (NO_LEADER, BUSY, UNKNOWN, SHUTTING_DOWN):
                        del pending[i]
            except BaseException as error:
                self.disconnect()  # Unread responses must not be mistaken for those of later requests.
                if not isinstance(error, OSError) or isinstance(error, (ssl.SSLCertVerificationError, FileNotFoundError)):
                    raise
                in_doubt |= sent
            if statuses & {SHUTTING_DOWN, NO_LEADER, UNKNOWN}:  # The node is stopping, or may be partitioned.
                self.disconnect()
            if self.sock is None or BUSY in statuses:
                time.sleep(0.05)
        return [(UNKNOWN, None) if i in in_doubt else result for i, result in enumerate(results)]

    def connect(self):
        host, port = next(self.addresses).rsplit(":", 1)
        host = host.strip("[]")
        self.sock = socket.create_connection((host, int(port)), self.timeout)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.sock = self.tls.wrap_socket(self.sock, server_hostname=host)
        self.sock.sendall(PREAMBLE)
        _, _, welcome = self.receive(WELCOME)
        if self.cluster not in (None, welcome["clusterId"]):
            raise ConnectionError("a different cluster is running at this address")
        if self.token_file:
            self.login()
        self.cluster, self.max_bytes = welcome["clusterId"], welcome["maxFrameBytes"]

    def disconnect(self):
        if self.sock is not None:
            self.sock.close()
        self.sock = None

    def login(self):
        if not self.tls and self.sock.getpeername()[0] not in ("127.0.0.1", "::1"):
            raise RuntimeError("a token is only sent over TLS: pass ca")
        with open(self.token_file) as file:  # Read for each login, because the token may have been replaced.
            self.sock.sendall(frame(LOGIN, 0, msgpack.packb({"token": file.read().strip()})))
        status, _, body = self.receive(RESPONSE)
        if status != OK:
            raise (ConnectionError if status == BUSY else RuntimeError)(body["message"])

    def receive(self, wanted_kind):
        """Returns (status, request ID, body) of the next frame of this kind, and skips notifications."""
        while True:
            length, kind, status, _, request_id = struct.unpack("<IBBHI", self.read(12))
            body = self.read(length - 8)
            if kind == ERROR:
                raise ConnectionError(msgpack.unpackb(body)["message"])
            if kind == wanted_kind:
                return status, request_id, msgpack.unpackb(body, strict_map_key=False) if body else None

    def read(self, count):
        data = bytearray()
        while len(data) < count:
            part = self.sock.recv(count - len(data))
            if not part:
                raise ConnectionError("the node closed the connection")
            data += part
        return bytes(data)


if __name__ == "__main__":
    db = Cordwood(["127.0.0.1:12380", "127.0.0.1:22380", "127.0.0.1:32380"])
    print(db.pipeline([(PUSH, "jobs", n) for n in (10, 20, 30)]))  # sizes: [(0, 1), (0, 2), (0, 3)]
    print(db.query(TOP, "jobs"))  # top: (0, 30)
    print(db.command(POP_MANY, "jobs", 3))  # values: (0, [30, 20, 10])

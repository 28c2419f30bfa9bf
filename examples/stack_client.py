"""A client of the binary protocol, whose retries never apply a command twice. It follows the first two sections of
protocol/PROTOCOL.md, and its comments name their steps.

Needs Python 3.8 and `pip install msgpack`. Start a cluster with `npx cordwood local up`, then run this file.
"""

import itertools, os, socket, ssl, struct, time
import msgpack

PREAMBLE = bytes.fromhex("f543574401010000")
COMMAND, OPEN_SESSION, QUERY, LOGIN, WELCOME, RESPONSE, ERROR = 0x10, 0x11, 0x20, 0x24, 0x80, 0x90, 0x9F
OK, EMPTY, NOT_FOUND, SESSION_EXPIRED, NO_LEADER, BUSY, UNKNOWN, SHUTTING_DOWN = 0, 1, 2, 64, 128, 129, 130, 134
RETRIED = {NO_LEADER, BUSY, UNKNOWN, SHUTTING_DOWN}
NOT_RUN = {SESSION_EXPIRED, 66, 67, NO_LEADER, BUSY, *range(131, 138)}  # These say that this attempt did not run.
PUSH, POP, DROP, MOVE, TOP, LIST = 2, 3, 4, 10, 17, 19


class NotApplied(Exception):
    """The request has changed nothing, and never will."""

    def __init__(self, status, reason):
        super().__init__(status, reason)
        self.status = status


class OutcomeUnknown(Exception):
    """The command may have run, or may still run. Sending it again can apply it twice."""


def frame(kind, payload):
    return struct.pack("<IBBHI", len(payload) + 8, kind, 0, 0, 1) + payload


class Cordwood:
    """Not thread-safe. `ca`, the path of the cluster's CA certificate, enables TLS. `token_file` enables login."""

    def __init__(self, addresses, ca=None, token_file=None, timeout=10.0):
        self.addresses, self.token_file, self.timeout = itertools.cycle(addresses), token_file, timeout
        self.tls = ssl.create_default_context(cafile=ca) if ca else None
        self.sock, self.cluster, self.identity, self.session, self.seq = None, None, None, 0, 0

    # Step 1: connect.

    def connect(self):
        host, port = next(self.addresses).rsplit(":", 1)
        host = host.strip("[]")
        self.sock = socket.create_connection((host, int(port)), timeout=2.0)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self.tls:
            self.sock = self.tls.wrap_socket(self.sock, server_hostname=host)
        self.sock.sendall(PREAMBLE)
        _, welcome = self.receive(WELCOME)
        # Clusters with equal settings have the same ID, so only the identity tells them apart.
        if self.cluster not in (None, welcome["clusterId"]) or self.identity not in (None, welcome.get("clusterIdentity")):
            raise ConnectionError("the node at this address is not known to belong to this client's cluster")
        if self.token_file:
            self.login()
        self.cluster, self.identity = welcome["clusterId"], welcome.get("clusterIdentity")
        self.max_bytes = welcome["maxFrameBytes"]

    def login(self):
        if not self.tls and self.sock.getpeername()[0] not in ("127.0.0.1", "::1"):
            raise RuntimeError("a token is only sent over TLS: pass ca")
        with open(self.token_file) as file:  # Read for each login, because the token may have been replaced.
            self.sock.sendall(frame(LOGIN, msgpack.packb({"token": file.read().strip()})))
        status, body = self.receive(RESPONSE)
        if status != OK:
            raise (ConnectionError if status == BUSY else RuntimeError)(body["message"])

    def disconnect(self):
        if self.sock is not None:
            self.sock.close()
        self.sock = None

    def receive(self, wanted_kind):
        """Returns (status, body) of the next frame of this kind."""
        while True:
            length, kind, status, _, _ = struct.unpack("<IBBHI", self.read(12))
            body = self.read(length - 8)
            if kind == ERROR:
                raise ConnectionError(msgpack.unpackb(body)["message"])
            if kind == wanted_kind:
                return status, msgpack.unpackb(body, strict_map_key=False) if body else None

    def read(self, count):
        data = bytearray()
        while len(data) < count:
            part = self.sock.recv(count - len(data))
            if not part:
                raise ConnectionError("the node closed the connection")
            data += part
        return bytes(data)

    # Step 2: open a session.

    def open_session(self, deadline):
        options = msgpack.packb({"ttlMs": 60_000, "nonce": os.urandom(8).hex()})
        self.session = value_of(self.request(OPEN_SESSION, bytes(20) + options, deadline))
        self.seq = 0

    # Step 3: push and pop.

    def command(self, *command):
        """Returns (status, body), with a status below 64. Raises NotApplied or OutcomeUnknown."""
        deadline = time.monotonic() + self.timeout
        while True:
            if self.session == 0:
                self.open_session(deadline)
            self.seq += 1
            header = struct.pack("<IQQ", 0, self.session, self.seq)
            try:
                return self.request(COMMAND, header + msgpack.packb(command), deadline)
            except NotApplied as error:
                if error.status != SESSION_EXPIRED:
                    raise
                self.session = 0

    def query(self, *query):
        return self.request(QUERY, msgpack.packb(query), time.monotonic() + self.timeout)

    def push(self, name, value):
        return value_of(self.command(PUSH, name, value))

    def pop(self, name, default=None):
        result = self.command(POP, name)
        return default if result[0] in (EMPTY, NOT_FOUND) else value_of(result)

    # Step 4: retry with the same bytes.

    def request(self, kind, payload, deadline):
        data, in_doubt = frame(kind, payload), False
        while True:
            is_sent = False
            try:
                if self.sock is None:
                    self.connect()
                if len(data) > self.max_bytes:
                    raise ValueError(f"a request exceeds the limit of {self.max_bytes} bytes")
                is_sent = True
                self.sock.sendall(data)
                status, body = self.receive(RESPONSE)
            except BaseException as error:
                self.disconnect()  # A late response must not be mistaken for that of the next request.
                if not is_transient(error):
                    if isinstance(error, Exception) and kind == COMMAND and (in_doubt or is_sent):
                        raise OutcomeUnknown(error) from error
                    raise
                status, body = UNKNOWN if is_sent else NO_LEADER, error
            if status < SESSION_EXPIRED:
                return status, body
            in_doubt = in_doubt or status not in NOT_RUN
            if status in RETRIED:
                self.disconnect()
            if status not in RETRIED or time.monotonic() >= deadline:
                raise OutcomeUnknown(body) if in_doubt and kind == COMMAND else NotApplied(status, body)
            time.sleep(0.05)

    # Consume without loss.

    def consume(self, name, consumer, handle):
        """Calls `handle` at least once for each value, and returns when the stack is empty. Call it again after a pause,
        also if it raises. `consumer` has no dots, stays the same across restarts, and belongs to one process at a time."""
        prefix = f"{name}.{consumer}."

        def finish(own, result):
            if result[0] not in (EMPTY, NOT_FOUND):
                handle(value_of(result))
            self.command(DROP, own)

        while unfinished := value_of(self.query(LIST, prefix)):
            for own, _ in unfinished:
                finish(own, self.query(TOP, own))
        while True:
            own = prefix + os.urandom(8).hex()
            result = self.command(MOVE, name, own)
            if result[0] in (EMPTY, NOT_FOUND):
                return
            finish(own, result)


def value_of(result):
    status, body = result
    if status != OK:
        raise NotApplied(status, body)
    return body


def is_transient(error):
    return isinstance(error, OSError) and not isinstance(error, (ssl.SSLCertVerificationError, FileNotFoundError, PermissionError))


if __name__ == "__main__":
    db = Cordwood(["127.0.0.1:12380", "127.0.0.1:22380", "127.0.0.1:32380"])
    print([db.push("jobs", n) for n in (10, 20, 30)])  # sizes: [1, 2, 3]
    print(db.pop("jobs"))  # top: 30
    done = []
    db.consume("jobs", "ann", done.append)
    print(done)  # the others: [20, 10]

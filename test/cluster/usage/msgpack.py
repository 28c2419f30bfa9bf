"""As much MessagePack as a client needs (PROTOCOL.md, 13), under the names of the package that most programs use."""

import struct


def packb(value):
    if value is None:
        return b"\xc0"
    if value is True or value is False:
        return b"\xc3" if value else b"\xc2"
    if isinstance(value, int):
        if 0 <= value < 0x80 or -32 <= value < 0:
            return struct.pack("b" if value < 0 else "B", value)
        for code, form in ((0xCC, ">B"), (0xCD, ">H"), (0xCE, ">I"), (0xCF, ">Q")) if value > 0 else (
            (0xD0, ">b"), (0xD1, ">h"), (0xD2, ">i"), (0xD3, ">q")):
            try:
                return bytes([code]) + struct.pack(form, value)
            except struct.error:
                continue
        raise ValueError(value)
    if isinstance(value, float):
        return b"\xcb" + struct.pack(">d", value)
    if isinstance(value, str):
        data = value.encode()
        return head(len(data), 0xA0, 32, (0xD9, 0xDA, 0xDB)) + data
    if isinstance(value, bytes):
        return head(len(value), 0, 0, (0xC4, 0xC5, 0xC6)) + value
    if isinstance(value, (list, tuple)):
        return head(len(value), 0x90, 16, (None, 0xDC, 0xDD)) + b"".join(map(packb, value))
    if isinstance(value, dict):
        items = b"".join(packb(k) + packb(v) for k, v in value.items())
        return head(len(value), 0x80, 16, (None, 0xDE, 0xDF)) + items
    raise TypeError(value)


def head(count, fixed, below, codes):
    if count < below:
        return bytes([fixed | count])
    for code, form, end in zip(codes, (">B", ">H", ">I"), (1 << 8, 1 << 16, 1 << 32)):
        if code is not None and count < end:
            return bytes([code]) + struct.pack(form, count)
    raise ValueError(count)


class Unpacker:
    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, count):
        self.at += count
        if self.at > len(self.data):
            raise ValueError("cut short")
        return self.data[self.at - count : self.at]

    def number(self, form):
        return struct.unpack(form, self.take(struct.calcsize(form)))[0]

    def value(self):
        code = self.number("B")
        if code < 0x80:
            return code
        if code >= 0xE0:
            return code - 0x100
        if code < 0x90:
            return self.map(code & 15)
        if code < 0xA0:
            return [self.value() for _ in range(code & 15)]
        if code < 0xC0:
            return self.take(code & 31).decode()
        if code in (0xC0, 0xC2, 0xC3):
            return {0xC0: None, 0xC2: False, 0xC3: True}[code]
        if code in (0xC4, 0xC5, 0xC6):
            return self.take(self.number((">B", ">H", ">I")[code - 0xC4]))
        if code in (0xCA, 0xCB):
            return self.number(">f" if code == 0xCA else ">d")
        if 0xCC <= code <= 0xD3:
            return self.number((">B", ">H", ">I", ">Q", ">b", ">h", ">i", ">q")[code - 0xCC])
        if code in (0xD9, 0xDA, 0xDB):
            return self.take(self.number((">B", ">H", ">I")[code - 0xD9])).decode()
        if code in (0xDC, 0xDD):
            return [self.value() for _ in range(self.number((">H", ">I")[code - 0xDC]))]
        if code in (0xDE, 0xDF):
            return self.map(self.number((">H", ">I")[code - 0xDE]))
        raise ValueError(f"extension {code:#x}")

    def map(self, count):
        return {self.value(): self.value() for _ in range(count)}


def unpackb(data, strict_map_key=True):
    unpacker = Unpacker(data)
    value = unpacker.value()
    if unpacker.at != len(data):
        raise ValueError("more than one value")
    return value

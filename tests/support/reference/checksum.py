"""CRC32C, one bit at a time, for tests that write records and messages from the reference pages."""


def crc32c(data: bytes) -> int:
    """Return the checksum that docs/reference/wire.md describes."""
    register = 0xFFFFFFFF
    for byte in data:
        register ^= byte
        for _ in range(8):
            register = register >> 1 ^ (0x82F63B78 if register & 1 else 0)
    return register ^ 0xFFFFFFFF

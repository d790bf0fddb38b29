"""The registers of a HyperLogLog as Redis defines them. They are kept as a dictionary of those that are not 0."""
MAGIC, HEADER_BYTES, INDEX_BITS = b"HYLL", 16, 14
MASK = 2 ** 64 - 1


def murmur(data):
    """MurmurHash64A, with the seed of Redis."""
    factor, whole = 0xc6a4a7935bd1e995, len(data) // 8 * 8
    state = 0xadc83b19 ^ (len(data) * factor & MASK)
    for at in range(0, whole, 8):
        word = int.from_bytes(data[at:at + 8], "little") * factor & MASK
        state = (state ^ ((word ^ word >> 47) * factor & MASK)) * factor & MASK
    if data[whole:]:
        state = (state ^ int.from_bytes(data[whole:], "little")) * factor & MASK
    state = (state ^ state >> 47) * factor & MASK
    return state ^ state >> 47


def add(registers, element):
    rest, index = divmod(murmur(element), 1 << INDEX_BITS)
    rest |= 1 << (64 - INDEX_BITS)
    registers[str(index)] = max(registers.get(str(index), 0), (rest & -rest).bit_length())


def decode(string):
    """Returns the registers of a dense or a sparse HyperLogLog."""
    body, counts = string[HEADER_BYTES:], []
    if string[len(MAGIC)] == 0:
        words = (int.from_bytes(body[at:at + 3], "little") for at in range(0, len(body), 3))
        counts = [word >> shift & 63 for word in words for shift in (0, 6, 12, 18)]
    else:
        codes = iter(body)
        for code in codes:
            if code & 0x80:
                counts += [(code >> 2 & 31) + 1] * ((code & 3) + 1)
            else:
                counts += [0] * (((code & 63) << 8 | next(codes) if code & 0x40 else code) + 1)
    assert len(counts) == 1 << INDEX_BITS
    return {str(index): count for index, count in enumerate(counts) if count}

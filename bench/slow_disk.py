"""Sets and reads the dials of slow_disk.cc, which delays and counts the syncs and reads of the servers that load it."""
import ctypes
import importlib
import mmap
import tempfile

systems = importlib.import_module("systems")  # it has no type annotations


class Dials(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int64)
                for name in ("sync_micros", "skips_syncs", "read_micros", "syncs", "reads", "reads_on_loops")]


class SlowDisk:
    """Servers with `environment` use this disk, for as long as the object lives."""

    def __init__(self, sync_micros: int, skips_syncs: bool = True) -> None:
        self.file = tempfile.NamedTemporaryFile(prefix="fluxkv-disk-")
        self.file.truncate(ctypes.sizeof(Dials))
        self.dials = Dials.from_buffer(mmap.mmap(self.file.fileno(), 0))
        self.dials.sync_micros, self.dials.skips_syncs = sync_micros, skips_syncs
        library = (systems.BIN / "slow_disk.so").resolve(strict=True)  # the loader only warns of a missing one
        self.environment = {"LD_PRELOAD": str(library), "SLOW_DISK": self.file.name}

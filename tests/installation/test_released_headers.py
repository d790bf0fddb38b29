"""Goal: every header that a release has installed is still installed, compiles, and declares the same names."""
from upgrade import headers
from upgrade.release import CURRENT, RECORDED


def test_the_headers_of_every_release_are_installed_and_keep_their_names():
    released = {line for path in RECORDED.glob(f"*/{headers.LIST}") for line in path.read_text().splitlines()}
    assert released
    with headers.installed(CURRENT) as folder:
        missing = sorted({line.split()[0] for line in released if not (folder / line.split()[0]).is_file()})
        assert not missing, f"these headers are no longer installed: {', '.join(missing)}"
        errors = headers.compile_errors(folder, released)
    assert not errors, errors[:5000]

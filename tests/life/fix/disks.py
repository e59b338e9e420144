"""What may happen to the files of a gateway."""

import shutil

WAYS = ("gone", "stale", "torn", "damaged", "holed")


def harm(directory, way, dice, others):
    """Change the files in one of the `WAYS`. `others` are earlier copies of any gateway."""
    files = sorted(one for one in directory.rglob("*") if one.is_file())
    if way in ("gone", "stale"):
        shutil.rmtree(directory, ignore_errors=True)
        if way == "stale" and (found := [one for one in others if one.exists()]):
            shutil.copytree(dice.choice(found), directory)
        return
    for path in dice.sample(files, min(len(files), dice.choice((1, 3, 20)))):
        damage(path, way, dice)


def damage(path, way, dice):
    """Tear a file, change a byte of it, or delete it."""
    data = bytearray(path.read_bytes())
    if way == "holed" or not data:
        path.unlink()
        return
    at = dice.randrange(len(data))
    data[at:] = b"" if way == "torn" else bytes([data[at] ^ 1 << dice.randrange(8)]) + data[at + 1 :]
    path.write_bytes(data)

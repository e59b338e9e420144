"""The guide to several services runs as printed, in a copy of examples/shop. All processes are real."""

import os
import re
import shutil
import subprocess
import sys

from support.processes.dev_cluster import WAIT_S, sequencer, wait_for
from support.shown_output import ROOT, Guide, blocks, run_shell

PAGE = "docs/guides/several-services.md"


def test_the_shop_is_run_extended_tested_and_replayed_as_it_is_printed(tmp_path, monkeypatch):
    shop = shutil.copytree(ROOT / "examples/shop", tmp_path / "shop")
    monkeypatch.chdir(shop)
    files = "".join(one.read_text() for one in shop.glob("*.*"))
    for block in blocks(PAGE):
        if block.section == "List them" or block.role == "fragment":
            assert block.text.strip() in files, block.place
    (start,) = (one.commands.split()[1:] for one in blocks(PAGE) if one.section == "Run them")
    log = tmp_path / "dev.log"

    def shows(text):
        wait_for(lambda: text in log.read_text() or None, f"{text!r} in {log}")

    with log.open("wb") as file:
        command, variables = [sys.executable, "-m", "sequencer.cli", *start], os.environ | {"COLUMNS": "200"}
        dev = subprocess.Popen(command, stdout=file, stderr=file, env=variables)
    try:
        with Guide("docs/guides/several-services.md") as guide:
            shows("Ready:")
            guide.run("Call through a chain", shop)
            shows("sold out")
            shows("receipts | From shop@example.com: order 1 costs 700 cents.")
            assert log.read_text().count("Ready") == 1
            guide.compare("Run them", log.read_text())
            for block in blocks(PAGE):
                if named := re.match(r"# (\w+\.\w+)\n", block.text):
                    with (shop / named[1]).open("a") as file:
                        file.write(block.text)
            shows("Ready: orders, stock, billing, sales, receipts.")
            run_shell("python order.py tea 1", shop)
            shows("sales    Total(cents=1050)")
            assert "Version 2" not in log.read_text()
            guide.run("Test them", shop)
        assert "startsWith" in sequencer("manifests", "--image", "shop:1").stdout
    finally:
        dev.terminate()
        assert dev.wait(WAIT_S) == 0

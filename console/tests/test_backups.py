"""Scheduled backups in the overview."""

import re
import tempfile
from pathlib import Path

from browser import ConsoleTest


class Backups(ConsoleTest):
    @classmethod
    def setUpClass(cls):
        cls.to = Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "<b>backups"
        cls.to.mkdir()
        cls.CLUSTER = (
            1,
            f"--set=backup.to={cls.to}",
            "--set=backup.every=5s",
            "--set=backup.continuous=true",
        )
        super().setUpClass()

    def test_the_overview_shows_the_newest_backup_and_why_the_next_one_fails(self):
        self.visit("overview")
        self.page.see("#backups", re.compile(r"\d\d:\d\d UTC"))
        self.assertEqual(self.page.fact("#backups", "Destination"), str(self.to))
        self.assertEqual(self.page.fact("#backups", "Rows"), "0")
        self.page.see("#backups", re.compile(r"Recovery point\s*\S+ \d\d:\d\d:\d\d UTC"))

        self.to.rename(self.to.with_name("unmounted"))
        self.page.see("#problems", re.compile("scheduled backup on rdb_replica_0: .*<b>backups"))

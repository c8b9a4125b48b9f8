"""Certificates over the years: renewals, intermediates and new CAs."""

import unittest

from commands import CommandError, eventually
from manual import Operator
from pki import Ca
from release import Release
from writes import CheckedWrites


def published_ca(release):
    return release.get("configmap/rdb-ca")["data"]["ca.crt"]


class Certificates(unittest.TestCase):
    def test_ca_changes_without_a_failed_request(self):
        with Release("new-ca") as release:
            release.install()
            new = Ca()
            operator = Operator(release)
            operator.shell(f"cp {new.folder}/ca.crt new.crt && cp {new.folder}/ca.key new.key")
            steps = operator.follow("kubernetes.md", "Change the CA")
            with CheckedWrites(release) as before:
                next(steps)

            release.ca = published_ca(release)
            with CheckedWrites(release, before.acknowledged) as after:
                next(steps)
                release.ca = published_ca(release)
            self.assertEqual(release.ca, new.certificate)
            self.assertEqual(before.failed_requests + after.failed_requests, [])

    def test_pods_renew_under_an_intermediate_and_name_a_ca_with_a_new_key(self):
        with Release("renewal") as release:
            root = Ca()
            team = Ca(root)
            release.ca = root.certificate
            release.put_secret("team", team.secret() | {"ca.crt": root.certificate})
            release.install({"tls.caSecret": "team", "tls.lifetime": "3m"})
            self.assertEqual(published_ca(release), team.certificate + root.certificate)
            with CheckedWrites(release):
                client = release.client("rdb-0")
                first = client.certificate()
                eventually(lambda: self.assertNotEqual(client.certificate(), first))

                release.put_secret("team", Ca(root).secret())
                with self.assertRaisesRegex(CommandError, "the nodes have another CA"):
                    release.start_upgrade({"image.tag": "second"})
                release.kubectl("delete", "pod/rdb-2")
                cause = "renewed with a new key"
                eventually(lambda: self.assertIn(cause, release.kubectl("logs", "rdb-2")))

                release.put_secret("team", team.secret())
                release.restart("rdb-2")
                release.wait_healthy()

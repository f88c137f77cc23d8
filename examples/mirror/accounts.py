"""Keeps the table "accounts" of an SQLite database in step with the ledger in examples/programs/ledger.star.

Other processes can query the database at any time, and always see the accounts as they were after one batch. This
script may be killed at any moment: it continues from its last commit when you start it again.
"""

import argparse
import json
import sqlite3
import sys

from pbft_client import Client, Delete, PbftError, Put, Reset, Synced

PREFIX = b"account/"

# With a write-ahead log, readers need not wait for a long transaction, such as that of a fresh copy.
SCHEMA = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL, reserved INTEGER NOT NULL);
CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY CHECK (id = 1), batch INTEGER NOT NULL, mark TEXT NOT NULL);
"""


def name_of(key: bytes) -> str:
    return key.removeprefix(PREFIX).decode()


def keep_in_step(client: Client, db: sqlite3.Connection) -> None:
    db.executescript(SCHEMA)
    saved = db.execute("SELECT mark FROM progress").fetchone()

    # The first change after each commit begins a transaction, which a crash undoes.
    for item in client.mirror(PREFIX, saved[0] if saved else None):
        match item:
            case Reset(reason):
                print(f"making a fresh copy: {reason}", flush=True)
                db.execute("DELETE FROM accounts")

            case Put(key, value):
                account = json.loads(value)
                row = name_of(key), account["balance"], account["reserved"]
                db.execute("INSERT OR REPLACE INTO accounts VALUES (?, ?, ?)", row)

            case Delete(key):
                db.execute("DELETE FROM accounts WHERE name = ?", (name_of(key),))

            case Synced(batch, mark):
                # The mark is committed with the rows that it describes, so the two can never disagree.
                db.execute("INSERT OR REPLACE INTO progress VALUES (1, ?, ?)", (batch, mark))
                db.commit()
                print(f"in step with batch {batch}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("config", help="the cluster's pbft.yaml")
    parser.add_argument("key", help='the file of a key with the right "backup"')
    parser.add_argument("database", help="the SQLite file, which is created if necessary")
    arguments = parser.parse_args()

    try:
        with Client(arguments.config, arguments.key) as client:
            keep_in_step(client, sqlite3.connect(arguments.database))
    except (PbftError, OSError, sqlite3.Error) as error:
        sys.exit(f"{parser.prog}: {error}")
    except KeyboardInterrupt:
        pass


if __name__ == "__main__":
    main()

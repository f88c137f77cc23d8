"""Keeps a live copy of the register in shipments.db."""

import json
import sqlite3

from pbft_client import Client, Delete, Put, Reset, Synced

SCHEMA = """
PRAGMA journal_mode = WAL;
CREATE TABLE IF NOT EXISTS shipments (key TEXT PRIMARY KEY, goods TEXT, holder TEXT);
CREATE TABLE IF NOT EXISTS progress (id INTEGER PRIMARY KEY, mark TEXT);
"""


def keep_in_step(client: Client, db: sqlite3.Connection) -> None:
    db.executescript(SCHEMA)
    saved = db.execute("SELECT mark FROM progress").fetchone()

    for item in client.mirror("shipment/", start=saved[0] if saved else None):
        match item:
            case Reset():
                print("making a fresh copy", flush=True)
                db.execute("DELETE FROM shipments")
            case Put(key, value):
                shipment = json.loads(value)
                row = key.decode(), shipment["goods"], shipment["holder"]
                db.execute("INSERT OR REPLACE INTO shipments VALUES (?, ?, ?)", row)
            case Delete(key):
                db.execute("DELETE FROM shipments WHERE key = ?", (key.decode(),))
            case Synced(mark=mark):
                db.execute("INSERT OR REPLACE INTO progress VALUES (1, ?)", (mark,))
                db.commit()
                print("up to date", flush=True)


with Client("pbft.yaml", "erp.pem") as client:
    keep_in_step(client, sqlite3.connect("shipments.db"))

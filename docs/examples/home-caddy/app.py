import os
from contextlib import closing

import psycopg2
from flask import Flask, request
from werkzeug.middleware.proxy_fix import ProxyFix

app = Flask(__name__)
app.wsgi_app = ProxyFix(app.wsgi_app, x_for=2)  # there are two proxies: yours and SlimFaas


def execute(statement):
    with closing(psycopg2.connect(os.environ["DATABASE_URL"])) as db, db, db.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


execute("CREATE TABLE IF NOT EXISTS visits (id serial)")


@app.route("/")
def visit():
    number = execute("INSERT INTO visits DEFAULT VALUES RETURNING id")
    return f"visit {number} from {request.remote_addr} over {request.scheme}\n", {"Content-Type": "text/plain"}

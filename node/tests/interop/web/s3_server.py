"""s3_server.py HOST PORT: moto's S3 with the bucket `bucket`, which checks the signature of every request.

Prints an access key and its secret when it listens. It needs the packages of s3-requirements.txt.
"""

import json
import logging
import sys

from moto import settings
from moto.core import DEFAULT_ACCOUNT_ID
from moto.iam.models import iam_backends
from moto.moto_server.werkzeug_app import create_backend_app
from moto.s3.models import s3_backends
from werkzeug.serving import make_server

EVERYTHING = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}

if __name__ == "__main__":
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    users = iam_backends[DEFAULT_ACCOUNT_ID]["aws"]
    users.create_user("us-east-1", "broker")
    users.put_user_policy("broker", "everything", json.dumps(EVERYTHING))
    key = users.create_access_key("broker")
    s3_backends[DEFAULT_ACCOUNT_ID]["aws"].create_bucket("bucket", "us-east-1")
    settings.INITIAL_NO_AUTH_ACTION_COUNT = 0
    server = make_server(sys.argv[1], int(sys.argv[2]), create_backend_app("s3"), threaded=True)
    print(key.access_key_id, key.secret_access_key, flush=True)
    server.serve_forever()

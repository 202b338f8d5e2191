"""Uses boto3 with a web identity from the environment: python3 boto3_sts.py BUCKET"""
import json
import sys

import boto3
import botocore.exceptions
import requests

bucket = sys.argv[1]
s3, sts = boto3.client("s3"), boto3.client("sts")
assert sts.get_caller_identity()["UserId"].startswith("corp:pod:")
s3.put_object(Bucket=bucket, Key="boto3", Body=b"by boto3")

link = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "boto3"})
assert requests.get(link).content == b"by boto3", link
form = s3.generate_presigned_post(bucket, "posted")
posted = requests.post(form["url"], data=form["fields"], files={"file": b"posted"})
assert posted.status_code == 204, posted.text

policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
c = sts.assume_role(RoleArn="arn:aws:iam::000000000000:role/corp", RoleSessionName="reader", Policy=json.dumps(policy))["Credentials"]
reader = boto3.client("s3", aws_access_key_id=c["AccessKeyId"], aws_secret_access_key=c["SecretAccessKey"], aws_session_token=c["SessionToken"])
assert reader.get_object(Bucket=bucket, Key="posted")["Body"].read() == b"posted"
try:
    reader.delete_object(Bucket=bucket, Key="posted")
    sys.exit("a reader has deleted an object")
except botocore.exceptions.ClientError as error:
    assert error.response["Error"]["Code"] == "AccessDenied", error

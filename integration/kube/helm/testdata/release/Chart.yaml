apiVersion: v2
name: release
description: A function with an API, a database and a worker as its followers
version: 1.0.0

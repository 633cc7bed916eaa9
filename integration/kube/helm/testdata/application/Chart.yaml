apiVersion: v2
name: application
description: nginx, a backend and Redis, behind an Ingress
version: 1.0.0

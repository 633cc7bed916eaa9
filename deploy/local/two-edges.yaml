# `make run` adds this to the demo, unless the second edge's port is in use or MANIFEST names other files.
cluster: {edges: 2}

# `make run` adds this to the demo if the port of its second edge is in use.
cluster: {edges: 1}

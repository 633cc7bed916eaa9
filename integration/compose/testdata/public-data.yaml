# The tests store values from the host, which is an external caller.
services:
  edge:
    environment: {EDGE_DATA_VISIBILITY: Public}

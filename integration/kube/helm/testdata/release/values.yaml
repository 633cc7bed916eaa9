version: 1
isBroken: false # the API exits at every start
replicas: {api: 1, db: 1} # and worker

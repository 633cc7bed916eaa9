functions:
  llm:
    command: node server.js
    annotations:
      SlimFaas/ExclusiveGroup: gpu0
      SlimFaas/ExclusiveMinStay: 1s
  speech:
    command: node server.js
    annotations:
      SlimFaas/ExclusiveGroup: gpu0
      SlimFaas/ExclusiveMinStay: 1s

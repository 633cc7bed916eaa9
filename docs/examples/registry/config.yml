version: 0.1
storage: {filesystem: {rootdirectory: images}, delete: {enabled: true}}
http: {secret: the same after every sleep} # a fixed secret lets an upload resume after a sleep

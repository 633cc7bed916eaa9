# A single-page app with Vite, React and React Router. See docs/guides/applications.md.
#   (cd docs/examples/spa && npm install && npm run build)
#   cd docs/examples/spa && slimfaas up
#   then open http://shop.localhost:30021 or http://localhost:30021/function/shop-path/
schemaVersion: 1
name: spa

functions:
  # Vite's development server on its own host name, with hot reload.
  shop:
    command: [node_modules/.bin/vite, --host, 127.0.0.1, --port, "{port}", --strictPort]
    health: {path: /}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: shop.localhost

  # The same under a path prefix.
  shop-path:
    command: [node_modules/.bin/vite, --base, /function/shop-path/, --host, 127.0.0.1, --port, "{port}", --strictPort]
    health: {path: /function/shop-path/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/KeepPrefix: "true"

  # The production build, served by Vite's preview server.
  shop-built:
    command: [node_modules/.bin/vite, preview, --base, /function/shop-built/, --outDir, dist, --host, 127.0.0.1, --port, "{port}", --strictPort]
    health: {path: /function/shop-built/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/KeepPrefix: "true"

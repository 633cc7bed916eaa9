functions:
  shop:
    command: node shop.js
    annotations:
      SlimFaas/Host: shop.example.com
      SlimFaas/PathsStartWithVisibility: "Private:/admin"
  inventory:
    command: node inventory.js
    annotations:
      SlimFaas/Host: inventory.example.com
      SlimFaas/DefaultVisibility: Private

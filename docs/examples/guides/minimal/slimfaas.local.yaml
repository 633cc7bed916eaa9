functions:
  shop:
    command: slimfaas files .

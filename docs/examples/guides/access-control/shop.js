require("http").createServer(async (request, response) => {
  if (request.url === "/admin") return response.end("admin page\n");
  const stock = await fetch(`${process.env.SLIMFAAS_URL}/function/inventory/`);
  response.end(await stock.text());
}).listen(process.env.PORT);

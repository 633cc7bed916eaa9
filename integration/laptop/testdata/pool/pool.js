// pool.js URL: for each line of input, adds a row to an unlogged table and prints the number of rows. Crash recovery
// empties such a table. The pool keeps one connection open in between, and no query is retried.
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.argv[2], min: 1, idleTimeoutMillis: 100 });
pool.on("error", () => {}); // an idle connection was closed

(async () => {
  for await (const _ of require("node:readline").createInterface({ input: process.stdin })) {
    try {
      await pool.query("create unlogged table if not exists visits (); insert into visits default values");
      console.log((await pool.query("select count(*) from visits")).rows[0].count);
    } catch (e) {
      console.log(e.message);
    }
  }
  await pool.end();
})();

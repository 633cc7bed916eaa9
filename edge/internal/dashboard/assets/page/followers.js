import { html } from "./preact-htm.js";

const maxRows = 100;

// Followers lists the workloads that sleep and wake with the functions of their namespace, as far as they match find.
export function Followers({ followers, find = "" }) {
  const terms = find.toLowerCase().split(/\s+/);
  const rows = followers.filter((f) => terms.every((word) => `${f.Name} ${f.State}`.toLowerCase().includes(word)));
  return rows.length > 0 && html`
    <h2 class="more">Followers</h2>
    <table class="items followers">
      <thead>
        <tr>${["Follower", "State", "Reason"].map((title) => html`<th scope="col">${title}</th>`)}</tr>
      </thead>
      <tbody>
        ${rows.slice(0, maxRows).map((f) => html`
          <tr key=${f.Name}>
            <th scope="row">${f.Name}</th>
            <td>${f.State} ${f.Ready}/${f.Replicas}</td>
            <td class="quiet">${f.Reason}</td>
          </tr>`)}
      </tbody>
    </table>
    ${rows.length > maxRows && html`<p class="more">${rows.length - maxRows} more. Search to find them.</p>`}
  `;
}

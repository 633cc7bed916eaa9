package web

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/chromedp"
)

// accessibilityTree returns what a screen reader sees, as indented "role: name" lines. A paragraph or table
// row is one line.
func accessibilityTree(page tab) []string {
	page.t.Helper()
	tree, err := chromedp.Call(page.ctx, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{})
	if err != nil {
		page.t.Fatalf("reading the tree for screen readers: %v", err)
	}
	nodes := map[accessibility.NodeID]*accessibility.Node{}
	for _, n := range tree.Nodes {
		nodes[n.NodeID] = n
	}
	var collectNames func(*accessibility.Node) []string
	collectNames = func(n *accessibility.Node) (names []string) {
		if name := axValueText(n.Name); name != "" {
			return []string{name}
		}
		for _, id := range n.ChildIDs {
			names = append(names, collectNames(nodes[id])...)
		}
		return names
	}
	var lines []string
	var walk func(*accessibility.Node, string)
	walk = func(n *accessibility.Node, indent string) {
		role, name := axValueText(n.Role), axValueText(n.Name)
		wrapsButtons := len(n.ChildIDs) > 0 && axValueText(nodes[n.ChildIDs[0]].Role) == "button"
		switch {
		case n.Ignored || role == "generic" || role == "rowgroup" || wrapsButtons:
		case slices.Contains(leafRoles, role):
			if names := collectNames(n); len(names) > 0 {
				lines = append(lines, fmt.Sprintf("%s%s: %s", indent, role, strings.Join(names, " ")))
			}
			return
		default:
			lines = append(lines, fmt.Sprintf("%s%s: %s", indent, role, name))
			indent += "  "
		}
		for _, id := range n.ChildIDs {
			walk(nodes[id], indent)
		}
	}
	walk(tree.Nodes[0], "")
	return lines
}

// leafRoles are the roles whose descendants are joined into one line.
var leafRoles = strings.Fields("heading paragraph row link button slider searchbox StaticText DescriptionList " +
	"DisclosureTriangle contentinfo")

func axValueText(value *accessibility.Value) (text string) {
	if value != nil {
		_ = json.Unmarshal(value.Value, &text) // a non-string value yields ""
	}
	return strings.TrimSpace(text)
}

// renderTree displays the lines of an accessibility tree in a new tab.
func renderTree(b browser, lines []string) tab {
	b.t.Helper()
	page := b.newTab()
	page.waitFor("the tree is drawn", `document.body.style = 'margin: 24px; font: 13px/1.6 monospace; background: #fbfbf9';
		for (const line of `+jsString(strings.Join(lines, "\n"))+`.split('\n')) {
			const [, indent, role, name] = line.match(/^( *)(\w*):(.*)/);
			const div = document.body.appendChild(document.createElement('div'));
			div.style.paddingLeft = indent.length * 1.5 + 'ch';
			div.append(Object.assign(document.createElement('b'), { innerText: role, style: 'color: #6247b8' }), name);
		}
		true`)
	return page
}

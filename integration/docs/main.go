// Command docs checks the documentation. It fails if a page or a comment refers to a file, section, decision record
// or test that does not exist, or if a package has no comment. Run `go run ./docs check` in the integration directory.
//
// `make docs` uses `docs settings`, which arranges the tables of settings on its standard input by topic.
package main

import (
	"fmt"
	"io"
	"os"
)

func main() {
	if len(os.Args) == 2 && os.Args[1] == "settings" {
		page, err := io.ReadAll(os.Stdin)
		if err != nil {
			fmt.Fprintln(os.Stderr, "docs:", err)
			os.Exit(1)
		}
		fmt.Print(arrangeSettings(string(page)))
		return
	}
	if len(os.Args) != 2 || os.Args[1] != "check" {
		fmt.Fprintln(os.Stderr, "usage: docs check|settings   (in the integration directory)")
		os.Exit(2)
	}
	repo, err := openRepository("..")
	if err != nil {
		fmt.Fprintln(os.Stderr, "docs:", err)
		os.Exit(1)
	}
	findings := repo.checkAll()
	for _, finding := range findings {
		fmt.Println(finding)
	}
	if len(findings) > 0 {
		fmt.Fprintf(os.Stderr, "docs: %d problems\n", len(findings))
		os.Exit(1)
	}
}

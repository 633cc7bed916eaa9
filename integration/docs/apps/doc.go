// Package apps runs third-party applications behind a real SlimFaas stack. It uses them through a browser or
// their own clients, both while they are running and after they have scaled to zero. The manifests are those
// in docs/examples, which docs/guides/applications.md explains.
//
// Run the tests with `make apps`. A test whose prerequisites are missing is skipped with a message that names
// them.
package apps

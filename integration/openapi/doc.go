// Package openapi tests docs/reference/openapi.json against a running stack and with third-party tools. The
// command in generate/ writes that document.
package openapi

// Package web tests SlimFaas in a real browser. It checks the dashboard as docs/operations/dashboard.md describes it,
// and that other web pages get no privileged access. Run it with `make e2e-web`, which needs Chromium.
//
// Helpers whose names start with "js" return JavaScript expressions, which a test evaluates in a browser tab
// until they are true.
package web

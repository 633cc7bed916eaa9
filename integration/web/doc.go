// Package web tests SlimFaas in a real browser. It checks the dashboard as docs/dashboard.md describes it,
// and that other web pages get no privileged access. Run it with `make e2e-web`, which needs Chromium.
//
// Helpers whose names start with "js" return JavaScript expressions for tab.waitFor.
package web

module github.com/slimfaas/slimfaas/integration/web

go 1.26.0

toolchain go1.26.12

replace (
	github.com/slimfaas/slimfaas/integration => ..
	github.com/slimfaas/slimfaas/shared => ../../shared
)

require (
	github.com/chromedp/cdproto v0.160.12
	github.com/chromedp/chromedp v0.24.2
	github.com/slimfaas/slimfaas/integration v0.0.0-00010101000000-000000000000
	github.com/slimfaas/slimfaas/shared v0.0.0
)

require (
	connectrpc.com/connect v1.21.1 // indirect
	github.com/anishathalye/porcupine v1.3.1 // indirect
	github.com/go-json-experiment/json v0.0.0-20260213210345-44df1a37e875 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/prometheus/procfs v0.22.0 // indirect
	github.com/robfig/cron/v3 v3.0.1 // indirect
	golang.org/x/net v0.62.0 // indirect
	golang.org/x/sys v0.50.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
)

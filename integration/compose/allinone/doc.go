// Package allinone tests the image that runs all of SlimFaas in one container, on a real container engine. It
// covers `docker run`, the examples in docs/guides/docker.md and the compose file of SlimFaas for .NET. Run it with
// `make e2e-compose`.
package allinone

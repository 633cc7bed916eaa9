package main

import (
	"os"
	"strings"
	"testing"
)

func TestValidateReadsEnvFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, content := range map[string]string{
		"slimfaas.local.yaml": `functions: {api: {command: x, annotations: {SlimFaas/ReplicasMin: "${MIN}"}}}`,
		"compose.yaml":        `services: {api: {image: x, labels: {SlimFaas/Function: "true", SlimFaas/ReplicasMin: "${MIN}"}}}`,
		".env":                "MIN=many",
		"good.env":            "MIN=1",
	} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for args, want := range map[string]int{
		"": 2, "--env-file good.env": 0,
		"compose.yaml": 2, "compose.yaml --env-file good.env": 0, "compose.yaml --env-file missing.env": 2,
	} {
		if status, out, errOutput := runCLI(t, nil, strings.Fields("validate "+args)...); status != want {
			t.Errorf("exit status of validate %s = %d, want %d: %s%s", args, status, want, out, errOutput)
		}
	}
}

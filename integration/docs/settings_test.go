package main

import "testing"

func TestArrangeSettingsKeepsEveryRow(t *testing.T) {
	const (
		header  = "\n\n| Name | Type | Default | Description | Also read from |\n|---|---|---|---|---|\n"
		unknown = "| `QUEUE_NEW` | number | `1024` | A \\| B. | `Old__Name` |\n"
	)
	got := arrangeSettings("## queue\n\n| name | type | default | meaning | also read |\n|---|---|---|---|---|\n" +
		unknown + "| `QUEUE_STORE_BYTES` | number | `524288000` | Size. |  |\n\n## scaler\n")
	want := "## queue\n\n### Storage" + header +
		"| `QUEUE_STORE_BYTES` | number | `524288000` | Size. The default is 500 MiB. |  |\n" +
		"\n### Other settings" + header + unknown + "\n## scaler\n"
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

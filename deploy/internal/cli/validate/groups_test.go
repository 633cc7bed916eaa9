package validate

import (
	"strings"
	"testing"
)

func TestFunctionThatNeedsTwoGroupMembersIsInvalid(t *testing.T) {
	t.Parallel()
	report, err := check(t, []byte(`services:
  llm: {labels: {SlimFaas/Function: "true", SlimFaas/ExclusiveGroup: gpu0}}
  tts: {labels: {SlimFaas/Function: "true", SlimFaas/ExclusiveGroup: gpu0}}
  chat: {labels: {SlimFaas/Function: "true", SlimFaas/DependsOn: llm}}
  voice: {labels: {SlimFaas/Function: "true", SlimFaas/DependsOn: "chat,tts"}}
`))
	if err != nil || len(report.Findings) != 1 || !report.HasErrors() ||
		!strings.Contains(report.Findings[0].String(), "5: voice: SlimFaas/DependsOn: tts and llm would have to run") {
		t.Errorf("got %+v, %v", report, err)
	}
}

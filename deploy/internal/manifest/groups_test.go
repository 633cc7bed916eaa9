package manifest

import (
	"strings"
	"testing"
)

func TestFunctionThatNeedsTwoGroupMembersIsBroken(t *testing.T) {
	t.Parallel()
	m, err := ReadText("/m.yaml", []byte(`functions:
  llm: {command: x, annotations: {SlimFaas/ExclusiveGroup: gpu0}}
  tts: {command: x, annotations: {SlimFaas/ExclusiveGroup: gpu0}}
  chat: {command: x, annotations: {SlimFaas/DependsOn: llm}}
  voice: {command: x, annotations: {SlimFaas/DependsOn: "chat,tts"}}
`), nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(m.Broken) != 1 || m.Broken[0].Key != "functions.voice" || m.Broken[0].Line != 5 ||
		!strings.Contains(m.Broken[0].Text, "tts and llm would have to run at the same time") {
		t.Errorf("got %v", m.Broken)
	}
}

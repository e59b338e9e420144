// Command judge prints how GitOps tools see resources.
//
// Each line of the input is a resource as JSON. Each line of the output has the verdict of kstatus, and that of the
// health script whose text is the first argument. The script runs without any standard library of Lua.
package main

import (
	"bufio"
	"encoding/json"
	"log"
	"os"

	lua "github.com/yuin/gopher-lua"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

func main() {
	lines, output := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout)
	lines.Buffer(nil, 1<<24)
	for lines.Scan() {
		resource := &unstructured.Unstructured{}
		check(resource.UnmarshalJSON(lines.Bytes()))
		result, err := status.Compute(resource)
		check(err)
		health, message := runScript(os.Args[1], resource.Object)
		check(output.Encode(map[string]string{"kstatus": result.Status.String(), "argo": health, "message": message}))
	}
	check(lines.Err())
}

func runScript(script string, resource map[string]any) (health, message string) {
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	state.SetGlobal("obj", toLua(state, resource))
	check(state.DoString(script))
	result := state.CheckTable(-1)
	return result.RawGetString("status").String(), result.RawGetString("message").String()
}

func toLua(state *lua.LState, value any) lua.LValue {
	switch value := value.(type) {
	case map[string]any:
		table := state.NewTable()
		for key, inner := range value {
			table.RawSetString(key, toLua(state, inner))
		}
		return table
	case []any:
		table := state.NewTable()
		for _, inner := range value {
			table.Append(toLua(state, inner))
		}
		return table
	case string:
		return lua.LString(value)
	case bool:
		return lua.LBool(value)
	case int64:
		return lua.LNumber(value)
	case float64:
		return lua.LNumber(value)
	}
	return lua.LNil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

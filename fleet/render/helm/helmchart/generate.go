package helmchart

import (
	"encoding/json"
	"fmt"
	"reflect"
	"text/template"

	"github.com/Masterminds/sprig/v3"
)

// call is one call of a template function whose result differs each time.
type call struct {
	name string
	args []any
	// real calls Helm's function, and returns its result as JSON.
	real func() (json.RawMessage, error)
}

// generator answers a call with the JSON of a result. JSON lets one mechanism record strings, times and certificates, whose
// Go type Helm's function library does not export.
type generator func(call) (json.RawMessage, error)

// independent are the functions whose result stays valid when their arguments change: a password remains the password when
// a new chart version would make a longer one.
func independent() []string {
	return []string{"randAlphaNum", "randAlpha", "randAscii", "randNumeric", "randBytes", "uuidv4", "now"}
}

// derived are the functions whose result is valid only for their arguments.
func derived() []string {
	return []string{
		"randInt", "shuffle", "ago", "htpasswd", "bcrypt", "encryptAES", "genPrivateKey",
		"genCA", "genCAWithKey", "genSelfSignedCert", "genSelfSignedCertWithKey", "genSignedCert", "genSignedCertWithKey",
	}
}

// generatingFuncs returns functions with the signatures of Helm's own that leave their answer to generate.
func generatingFuncs(generate generator) template.FuncMap {
	all, funcs := sprig.TxtFuncMap(), template.FuncMap{}
	for _, name := range append(independent(), derived()...) {
		original := reflect.ValueOf(all[name])
		var in []reflect.Type
		for i := range original.Type().NumIn() {
			in = append(in, original.Type().In(i))
		}
		out := []reflect.Type{original.Type().Out(0), reflect.TypeFor[error]()}
		funcs[name] = reflect.MakeFunc(reflect.FuncOf(in, out, false), func(args []reflect.Value) []reflect.Value {
			result := reflect.New(out[0])
			data, err := generate(newCall(name, original, args))
			if err == nil {
				err = json.Unmarshal(data, result.Interface())
			}
			return []reflect.Value{result.Elem(), reflect.ValueOf(&err).Elem()}
		}).Interface()
	}
	return funcs
}

func newCall(name string, original reflect.Value, args []reflect.Value) call {
	c := call{name: name}
	for _, arg := range args {
		c.args = append(c.args, arg.Interface())
	}
	c.real = func() (json.RawMessage, error) {
		results := original.Call(args)
		if err, failed := results[len(results)-1].Interface().(error); failed {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return json.Marshal(results[0].Interface())
	}
	return c
}

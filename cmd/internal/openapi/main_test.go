package main

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestTheSchemaOfADoubleHasItsStrings(t *testing.T) {
	field := new(wrapperspb.DoubleValue).ProtoReflect().Descriptor().Fields().Get(0)
	schema, err := json.Marshal(description{}.value(field))
	if err != nil || !strings.Contains(string(schema), `"number"`) {
		t.Fatalf("%s, %v", schema, err)
	}
	for _, v := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
		if text, err := protojson.Marshal(wrapperspb.Double(v)); err != nil || !strings.Contains(string(schema), string(text)) {
			t.Errorf("%s lacks %s: %v", schema, text, err)
		}
	}
}

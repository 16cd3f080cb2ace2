// This program reads an offer.Spec from standard input, runs it, and prints the results. Both are JSON.
package main

import (
	"context"
	"encoding/json"
	"os"

	"github.com/vipkv/vipkv/chaos/workload/offer"
)

func main() {
	var spec offer.Spec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		panic(err)
	}
	results, err := offer.Run(context.Background(), spec)
	if err != nil {
		panic(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		panic(err)
	}
}

// This program reads an offer.Spec from standard input, runs it, and prints the results. Both are JSON.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/vipkv/vipkv/chaos/workload/offer"
)

func main() {
	var spec offer.Spec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		log.Fatal(err)
	}
	results, err := offer.Run(context.Background(), spec)
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}

// Package corpus supplies the texts of the benchmarks' messages.
package corpus

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
)

// textBytesMax is the length at which a text is cut, so that a batch of the history fits into one request of etcd.
const textBytesMax = 8 << 10

// Load returns the texts in the file of the flag -messages, or generated ones if file is empty.
func Load(file string) ([][]byte, error) {
	if file == "" {
		return Generate(), nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, fmt.Errorf("-messages: %w", err)
	}
	defer f.Close()
	texts, err := read(f)
	if err != nil {
		return nil, fmt.Errorf(`-messages: %s: %w; each line must look like {"text":"hello"}`, file, err)
	}
	return texts, nil
}

// read returns the field "text" of each line of JSON in r, which may be compressed with gzip.
func read(r io.Reader) (texts [][]byte, err error) {
	buffered := bufio.NewReader(r)
	r = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" { // the decoder reports a failed read
		if r, err = gzip.NewReader(buffered); err != nil {
			return nil, err
		}
	}
	for lines := json.NewDecoder(r); ; {
		var m struct{ Text *string }
		switch err := lines.Decode(&m); {
		case errors.Is(err, io.EOF) && len(texts) == 0:
			return nil, errors.New("there are no messages")
		case errors.Is(err, io.EOF):
			return texts, nil
		case err != nil:
			return nil, fmt.Errorf("message %d: %w", len(texts)+1, err)
		case m.Text == nil:
			return nil, fmt.Errorf(`message %d has no field "text"`, len(texts)+1)
		}
		texts = append(texts, []byte((*m.Text)[:min(len(*m.Text), textBytesMax)]))
	}
}

// Generate returns texts of invented words, of which a few are frequent. The lengths are log-normal, with a mean
// of about 130 bytes. Each call returns the same texts.
func Generate() [][]byte {
	const consonants, vowels = "bcdfghklmnprstvw", "aeiou"
	r := rand.New(rand.NewPCG(1, 1))
	words := make([][]byte, 20_000)
	for i := range words {
		for range 1 + r.IntN(4) {
			words[i] = append(words[i], consonants[r.IntN(len(consonants))], vowels[r.IntN(len(vowels))])
		}
	}
	frequent := rand.NewZipf(r, 1.1, 2, uint64(len(words)-1))
	texts := make([][]byte, 80_000)
	for i := range texts {
		length := min(1+int(80*math.Exp(r.NormFloat64())), textBytesMax)
		for len(texts[i]) < length {
			texts[i] = append(append(texts[i], words[frequent.Uint64()]...), ' ')
		}
		texts[i] = texts[i][:length]
	}
	return texts
}

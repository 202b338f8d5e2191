package unmarshal

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"
)

// XML is xml.Unmarshal with the errors of ExplainXML.
func XML(raw []byte, out any) error {
	d := xml.NewDecoder(bytes.NewReader(raw))
	err := d.Decode(out)
	return ExplainXML(err, raw[:d.InputOffset()])
}

// ExplainXML rewords an error of encoding/xml about an element's value. read is the document as far as the
// decoder has come, and so ends with that element. Any other error, and nil, stays as it is.
func ExplainXML(err error, read []byte) error {
	element := bytes.Trim(read[bytes.LastIndexByte(read, '<')+1:], "/> \t\r\n")
	if number, ok := errors.AsType[*strconv.NumError](err); ok {
		switch {
		case number.Func == "ParseBool":
			return fmt.Errorf("%.80s: expected true or false, not %.40q", element, number.Num)
		case errors.Is(err, strconv.ErrRange):
			return fmt.Errorf("%.80s: %.40s is out of range", element, number.Num)
		}
		return fmt.Errorf("%.80s: expected a whole number, not %.40q", element, number.Num)
	}
	if date, ok := errors.AsType[*time.ParseError](err); ok {
		return fmt.Errorf("%.80s: expected %s, not %.40q", element, aTime, date.Value)
	}
	if err == io.EOF {
		return errors.New("the document has no XML element")
	}
	return err
}

// The page is a session of the cluster's: a change that is sent again, because nobody knows what became of it, happens once.
const id = Array.from(crypto.getRandomValues(new Uint8Array(16)), (b) => b.toString(16).padStart(2, "0")).join("");
let last = 0, ack = 0; // what was begun, and up to where nothing is sent again
const ended = new Set(); // those above ack

// change begins one. headers are for the next attempt; end says that there will be no other.
export function change() {
  const seq = ++last;
  let sent = false;
  return {
    headers() {
      const again = sent;
      sent = true;
      return { "Bucketdb-Session": id, "Bucketdb-Seq": String(seq), "Bucketdb-Ack": String(ack), ...(again && { "Bucketdb-Retry": "1" }) };
    },
    end() {
      ended.add(seq);
      while (ended.delete(ack + 1)) ack++;
    },
  };
}

------------------------------- MODULE Cluster -------------------------------
(* The words that all other modules use. README.md says where to start.      *)
EXTENDS Integers, FiniteSets, Sequences, TLC

(* The names of the safety rules that are switched off. The protocol has     *)
(* Removed = {}. A variant removes one rule, and must then break a property. *)
CONSTANT Removed
Keeps(name) == name \notin Removed
Rule(name, condition) == IF Keeps(name) THEN condition ELSE TRUE

(* The cluster never changes. It is a variable only so that one run of TLC   *)
(* can check several clusters. It has these fields:                          *)
(*   honest, liars  The trustees. A trustee with new keys is a new trustee.  *)
(*   ethereum       TRUE for a Safe, and FALSE for the development ledger.   *)
(*   documents      Each rules document by its digest, as a record with the  *)
(*                  fields members, t, outvote and lifetime.                 *)
(*   genesis        The digest of the first document.                        *)
VARIABLE cluster
Honest == cluster.honest
Liars == cluster.liars
Trustees == Honest \cup Liars
Digests == DOMAIN cluster.documents
Members(rules) == cluster.documents[rules].members
Threshold(rules) == cluster.documents[rules].t
Outvotes(rules) == cluster.documents[rules].outvote
Lifetime(rules) == cluster.documents[rules].lifetime
IsQuorum(group, rules) == Cardinality(group \cap Members(rules)) >= Threshold(rules)

(* A ballot's id is a tx_id with the number of a try. The field `change`     *)
(* says whether the ballot decides on new rules.                             *)
Id(tx, try) == [tx |-> tx, try |-> try, change |-> FALSE]
ChangeId(tx, try) == [tx |-> tx, try |-> try, change |-> TRUE]
NoId == Id("", 0)

(* A value says `what` is paid, or gives the digest of new rules. If `again` *)
(* is not empty, the payment uses the payment marker of that tx_id.          *)
Value(what, again) == [what |-> what, again |-> again]
NoValue == Value("", "")
Abstention == Value("abstention", "")
NoNonce == -1

(* The statements that trustees sign.                                        *)
Vote(id, rules, choice, time) ==
    [kind |-> "vote", id |-> id, rules |-> rules, choice |-> choice, time |-> time]
Decision(id, rules, value, nonce) ==
    [kind |-> "decision", id |-> id, rules |-> rules, value |-> value, nonce |-> nonce]
Abort(id, rules, state) ==
    [kind |-> "abort", id |-> id, rules |-> rules, state |-> state]
Observation(id, nonce, round, outcome) ==
    [kind |-> "observation", id |-> id, nonce |-> nonce, round |-> round, outcome |-> outcome]
Answer(request, approves, counter) ==
    [kind |-> "answer", request |-> request, approves |-> approves, counter |-> counter]
Promise(tx, rules) ==
    [kind |-> "promise", tx |-> tx, rules |-> rules]

(* signed[n] holds all that the honest trustee n has ever signed. There is   *)
(* no network: a statement can reach any log at any later time, repeatedly,  *)
(* or never. A liar is taken to have signed every possible statement.        *)
VARIABLE signed
Signers(statement) == Liars \cup {n \in Honest : statement \in signed[n]}

When(condition, result) == IF condition THEN {result} ELSE {}
Put(f, key, value) == (key :> value) @@ f
Drop(f, keys) == [key \in DOMAIN f \ keys |-> f[key]]
Range(f) == {f[key] : key \in DOMAIN f}
=============================================================================

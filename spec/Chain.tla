-------------------------------- MODULE Chain --------------------------------
(* The paying account. chain[k] is the transaction that has used the nonce   *)
(* k - 1, so the chain executes each nonce once.                             *)
EXTENDS Cluster

VARIABLE chain

Transaction(id, value, succeeded) == [id |-> id, value |-> value, succeeded |-> succeeded]

\* The owners can use a nonce outside Quorate at any time, with or without giving a payment up.
Foreign == Transaction(NoId, Value("foreign", ""), TRUE)
Cancellation == Transaction(NoId, Value("cancellation", ""), TRUE)

\* With `quorate chain repair`, the owners give the Safe to the members of these rules.
Repair(rules) == Transaction(NoId, Value(rules, "repair"), TRUE)

Paid == {k \in DOMAIN chain : chain[k].succeeded /\ chain[k].id # NoId}

Marker(id, value) ==
    IF id.change THEN ChangeId(id.tx, 1) ELSE IF value.again # "" THEN Id(value.again, 1) ELSE id
Marked(id, value) == {k \in Paid : Marker(chain[k].id, chain[k].value) = Marker(id, value)}

\* All tries of one change of rules have the same payload.
HasPayload(it, id, value) == it.value = value /\ (it.id = id \/ (it.id.change /\ id.change))

\* The rules whose members own the Safe. A handover or a repair replaces them.
Owners ==
    LET handovers == {k \in Paid : chain[k].id.change}
                         \cup {k \in DOMAIN chain : chain[k] = Repair(chain[k].value.what)}
    IN IF handovers = {} THEN cluster.genesis
       ELSE chain[CHOOSE k \in handovers : \A j \in handovers : j <= k].value.what

(* Anybody can send a payment as soon as t Safe signatures for the next      *)
(* nonce exist, whether or not they are in a log. The ledger checks no such  *)
(* signatures, so the holders of its key are trusted to wait for them.       *)
IsAuthorised(id, value) ==
    LET signers == {n \in Honest : \E d \in signed[n] :
                       d.kind = "decision" /\ d.nonce = Len(chain) /\ HasPayload(d, id, value)}
        accepted == IF cluster.ethereum THEN {Owners} ELSE Digests
    IN {rules \in accepted : IsQuorum(signers \cup Liars, rules)} # {}

\* Any payment can revert. A payment whose marker is already stored must revert.
MayExecute(tx) ==
    tx.id # NoId => /\ IsAuthorised(tx.id, tx.value)
                    /\ tx.succeeded => Rule("Marker", Marked(tx.id, tx.value) = {})

\* What a truthful endpoint shows of a reservation.
Sighting(id, value, nonce) ==
    IF nonce >= Len(chain) THEN "UNUSED"
    ELSE IF \E k \in Marked(id, value) : HasPayload(chain[k], id, value) THEN "CONFIRMED"
    ELSE IF Marked(id, value) # {} \/ HasPayload(chain[nonce + 1], id, value) THEN "REVERTED"
    ELSE IF chain[nonce + 1] = Cancellation THEN "CANCELLED"
    ELSE "NONCE_TAKEN"
=============================================================================

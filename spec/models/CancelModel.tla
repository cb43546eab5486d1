----------------------------- MODULE CancelModel -----------------------------
(* A given-up ballot ends although a pause lasts for ever. The price has     *)
(* risen, so the chain has to execute only attempts with the highest fee,    *)
(* and the liar does not have to sign them. The log does not fork.           *)
EXTENDS AttemptModel

log == logs[1]
Price == CHOOSE fee \in Fees : \A other \in Fees : other <= fee
Cancelling == In(log, "SUBMITTED") \cap GivenUp(log)

\* An honest node proposes the next transaction on the way to a cancellation, even beyond MaxAttempts.
Plan ==
    \E k \in Cancelling : \E first \in IF Exclusion = "marker" THEN {k} ELSE 1..k :
        \E slot \in {it \in Slots(log, first) : IsOpen(it)} :
            Accept(1, log, first, IF Exclusion = "anchor" THEN k + 1 ELSE first + 1, slot, Price)

Send == \E a \in log.attempts : a.fee = Price /\ Cardinality(Signers(a)) >= T /\ ~PaysGivenUp(log, a) /\ Execute(a)

\* Each of these steps can happen only finitely often, so one fairness condition covers them all.
Work ==
    /\ \/ (Plan \/ Conclude(1, log) \/ UNCHANGED logs) /\ UNCHANGED final
       \/ Send /\ UNCHANGED logs
    /\ UNCHANGED <<branch, journal, proofs, shown, paused, expired, faults>>
    /\ SignEverything

FairSpec == Init /\ [][(Step /\ SignEverything) \/ Work]_vars /\ WF_vars(Work)

(* A payment is resolved if it is given up or paid, or has ended. It is also *)
(* resolved if each paused node's operator lets it be paid, and a complete   *)
(* attempt pays it. On Bitcoin, that attempt must spend the current anchor.  *)
IsResolved(j) ==
    LET id == log.ballots[j].id
    IN \/ j \notin In(log, "SUBMITTED") \ GivenUp(log) \/ IsPaid(id)
       \/ /\ \A n \in DOMAIN paused : id \in paused[n].chosen
          /\ \E a \in Complete : id \in Paid(a) /\ (Exclusion = "anchor" => IsOpen(a.slot))

IsDue(k) == k \in Cancelling /\ (Exclusion = "marker" \/ \A j \in 1..(k - 1) : IsResolved(j))

CancellationEnds == \A k \in 1..Nonces : []<>~IsDue(k)
=============================================================================

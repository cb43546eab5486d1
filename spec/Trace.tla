-------------------------------- MODULE Trace --------------------------------
(* Checks that runs of the real engines are behaviours of Quorate. The       *)
(* example `traces` of crates/testing/sim writes the module Recorded, which defines  *)
(* Runs. A run lists its steps as indexes into the table Steps, and a step   *)
(* holds indexes into the tables Entries, Statements and Views.              *)
(*                                                                           *)
(* Each recorded step must be an enabled action. Otherwise TLC finds a       *)
(* deadlock, and prints the step that was refused.                           *)
EXTENDS Properties, Recorded

VARIABLES run, done

EntriesOf(step) == [k \in DOMAIN step.entries |-> Entries[step.entries[k]]]

\* The engine and the specification have derived the same ballot.
Agrees(s, view) ==
    /\ view.id \in Ids(s)
    /\ \A field \in DOMAIN view \ {"id"} : s.ballots[view.id][field] = view[field]

\* The approvals that a restored journal contains.
Kept(step) ==
    {it \in signed[step.node] : it.kind = "answer" /\ <<it.request.tx, it.counter>> \in step.kept}

Take(step) ==
    CASE step.act = "read" ->
             /\ Read({step.node}, EntriesOf(step))
             /\ \A s \in {log'[step.node]} :
                    (IsSettled(s) /\ \A k \in step.views : Agrees(s, Views[k])) = TRUE
      [] step.act = "rewind"       -> Rewind({step.node})
      [] step.act = "sign"         -> Sign({step.node}, Statements[step.statement])
      [] step.act = "vote unasked" -> VoteUnasked({step.node}, Statements[step.statement])
      [] step.act = "lose disk"    -> LoseDisk(step.node, Kept(step))
      [] step.act = "deliver"      -> Deliver(step.node, step.nonce, step.tx)
      [] step.act = "execute"      -> step.nonce = Len(chain) /\ Execute(step.tx)
      [] step.act = "reorganise"   -> Reorganise(step.nonce)

IsComplete == done = Len(Runs[run].steps)
NextStep == Steps[Runs[run].steps[done + 1]]

ExplainRead(step) ==
    LET entries == EntriesOf(step)
        After(k) == ApplyAll(log[step.node], SubSeq(entries, 1, k))
        refused == {k \in DOMAIN entries : After(k) = {} /\ After(k - 1) # {}}
        s == CHOOSE it \in After(Len(entries)) : TRUE
    IN IF refused # {} THEN [refused |-> {entries[k] : k \in refused}]
       ELSE [settled |-> IsSettled(s),
             differing |-> {Views[k] : k \in {j \in step.views : ~Agrees(s, Views[j])}}]

Refusal ==
    <<"Refused step", done + 1, Runs[run].name,
      IF NextStep.act = "read" THEN <<NextStep.node, "read", ExplainRead(NextStep)>>
      ELSE IF "statement" \in DOMAIN NextStep
           THEN <<NextStep.node, NextStep.act, Statements[NextStep.statement]>>
      ELSE NextStep>>

TraceInit == run \in DOMAIN Runs /\ done = 0 /\ cluster = Runs[run].cluster /\ Init

\* The second branch only prints. TLC's register 1 tells it whether the first branch was enabled.
TraceNext ==
    IF IsComplete THEN UNCHANGED <<vars, run, done>>
    ELSE /\ done' = done + 1 /\ run' = run
         /\ TLCSet(1, FALSE)
         /\ \/ \E step \in {NextStep} : Take(step) /\ TLCSet(1, TRUE)
            \/ ~TLCGet(1) /\ PrintT(ToString(Refusal)) /\ FALSE

\* The actions are deterministic, so the position identifies the state.
TraceView == <<run, done>>
EndsWell == IsComplete => TypeOK /\ SubmittedHasVotes /\ AbortedIsNeverSubmitted
=============================================================================

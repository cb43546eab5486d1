//! The fuzzer's entry point for the target `quorate_fuzzed::sheets`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| quorate_fuzzed::sheets(bytes));
